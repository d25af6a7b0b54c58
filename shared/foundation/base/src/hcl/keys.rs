//! Which spellings mean the same key.

/// The maps whose keys are data, such as names of headers, so that `a_b` and `AB` are two keys. The names are folded.
const MAPS: [&str; 18] = [
    "claimmappings",
    "dashboardurltemplates",
    "forward",
    "header",
    "headers",
    "httpapiresponseheaders",
    "legacymeta",
    "listclaimmappings",
    "meta",
    "nodemeta",
    "responseheaders",
    "servicemeta",
    "servicetaggedaddresses",
    "servicettl",
    "state",
    "taggedaddresses",
    "teststate",
    "zonefiles",
];

/// Folds a key: converts it to lower case and removes underscores.
pub fn fold(key: &str) -> String {
    let mut folded =
        if key.is_ascii() { key.to_ascii_lowercase() } else { key.chars().flat_map(char::to_lowercase).collect() };
    folded.retain(|c| c != '_');
    folded
}

/// Whether the keys within the field of this folded name are data.
pub fn is_map(name: &str) -> bool {
    MAPS.contains(&name)
}
