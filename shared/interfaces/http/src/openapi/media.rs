//! The bodies that are not JSON.

lictor_consul_json::schemas! {
    Text = { "type": "string", "contentMediaType": "text/plain" };
    Html = { "type": "string", "contentMediaType": "text/html" };
    Css = { "type": "string", "contentMediaType": "text/css" };
    Script = { "type": "string", "contentMediaType": "text/javascript" };
    Svg = { "type": "string", "contentMediaType": "image/svg+xml" };
    Octets = { "type": "string", "contentMediaType": "application/octet-stream" };
    Gzip = { "type": "string", "contentMediaType": "application/x-gzip" };
    /// No body.
    Empty = { "type": "string", "maxLength": 0 };
}
