//! Reads a profile from the shared files of AWS's tools, `~/.aws/credentials` and `~/.aws/config`.

use std::{collections::BTreeMap, path::PathBuf};

use lictor_base::text_file::to_utf8;
use lictor_sys::user::HOME_VARIABLE;

use super::credentials::Credentials;
use crate::{DiscoveryError, arguments::Arguments};

const DEFAULT: &str = "default";
/// Keys that select a source of credentials which only AWS's own tools implement.
const UNSUPPORTED: [&str; 4] = ["role_arn", "credential_process", "sso_session", "sso_start_url"];

type Values = BTreeMap<String, String>;

/// The name of a profile, and the files that may have it.
pub struct Profile {
    name: String,
    /// The configuration file, then the credentials file.
    files: Vec<PathBuf>,
}

impl Profile {
    pub fn of(arguments: &Arguments<'_>) -> Self {
        let path = |variable: &str| arguments.variable(variable).map(PathBuf::from);
        let file = |variable: &str, in_home: &str| path(variable).or_else(|| Some(path(HOME_VARIABLE)?.join(in_home)));
        let files = [file("AWS_CONFIG_FILE", ".aws/config"), file("AWS_SHARED_CREDENTIALS_FILE", ".aws/credentials")];
        Self {
            name: arguments.variable("AWS_PROFILE").unwrap_or_else(|| DEFAULT.into()),
            files: files.into_iter().flatten().collect(),
        }
    }

    pub async fn region(&self) -> Option<String> {
        self.values().await?.remove("region")
    }

    /// The profile's access key; `None` if the role of the host applies.
    ///
    /// # Errors
    /// `AWS_PROFILE` names a profile that cannot be used. The host's role would be another identity than the intended one.
    pub async fn credentials(&self) -> Result<Option<Credentials>, DiscoveryError> {
        let values = self.values().await;
        let found = values.as_ref().and_then(access_key);
        if found.is_some() || self.name == DEFAULT {
            return Ok(found);
        }

        let Some(values) = values else { return Err(self.unusable("is in no readable file")) };
        if let Some(key) = UNSUPPORTED.into_iter().find(|key| values.contains_key(*key)) {
            return Err(self.unusable(&format!("has {key}, which is not supported")));
        }
        if values.contains_key("aws_access_key_id") || values.contains_key("aws_secret_access_key") {
            return Err(self.unusable("has only half of an access key"));
        }
        Ok(None)
    }

    fn unusable(&self, problem: &str) -> DiscoveryError {
        let remedy = "give it aws_access_key_id and aws_secret_access_key, or unset AWS_PROFILE";
        format!("the AWS profile {:?} {problem} ({remedy})", self.name).into()
    }

    /// The values of both files; `None` if neither has the profile. An access key in the credentials file wins.
    async fn values(&self) -> Option<Values> {
        let mut merged: Option<Values> = None;
        for path in &self.files {
            let content = tokio::fs::read(path).await.and_then(to_utf8).unwrap_or_default();
            let text = String::from_utf8_lossy_owned(content);
            let Some(values) = section(&text, &self.name) else { continue };
            let merged = merged.get_or_insert_default();
            if access_key(&values).is_some() {
                merged.remove("aws_session_token");
            }
            merged.extend(values);
        }
        merged
    }
}

fn access_key(values: &Values) -> Option<Credentials> {
    Some(Credentials {
        key_id: values.get("aws_access_key_id")?.clone(),
        secret_key: values.get("aws_secret_access_key")?.clone(),
        session_token: values.get("aws_session_token").cloned(),
    })
}

/// The values below `[NAME]` or `[profile NAME]`, without empty ones.
fn section(text: &str, name: &str) -> Option<Values> {
    let is_header = |line: &&str| {
        let title = line.strip_prefix('[').and_then(|rest| rest.split_once(']'));
        title.is_some_and(|(title, _)| title.trim_prefix("profile ").trim() == name)
    };
    let mut lines = text.lines().map(str::trim);
    lines.find(is_header)?;

    let pairs = lines.take_while(|line| !line.starts_with('[')).filter_map(|line| line.split_once('='));
    let pairs = pairs.filter(|(_, value)| !value.is_empty());
    Some(pairs.map(|(key, value)| (key.trim().to_owned(), value.trim().to_owned())).collect())
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    const CONFIG: &str = "
        [default]
        sso_session = a
        [profile both]
        aws_access_key_id = CONFIG
        aws_secret_access_key = s
        aws_session_token = t
        [profile config] # a comment
        aws_access_key_id = CONFIG
        aws_secret_access_key = s
        [profile region]
        region = eu-west-1
        [profile role]
        role_arn = a";
    const CREDENTIALS: &str = "
        [both]
        aws_access_key_id=CREDENTIALS
        aws_secret_access_key=s
        [half]
        aws_access_key_id=HALF";

    #[tokio::test]
    async fn a_named_profile_does_not_silently_become_the_role_of_the_host() {
        let home = tempfile::tempdir().unwrap();
        fs::create_dir(home.path().join(".aws")).unwrap();
        fs::write(home.path().join(".aws/config"), CONFIG).unwrap();
        fs::write(home.path().join(".aws/credentials"), CREDENTIALS).unwrap();
        for (name, expected) in [
            ("", "the host's role"),
            ("region", "the host's role"),
            ("both", "CREDENTIALS None"),
            ("config", "CONFIG None"),
            ("role", "the AWS profile \"role\" has role_arn, which is not supported ("),
            ("half", "the AWS profile \"half\" has only half of an access key ("),
            ("typo", "the AWS profile \"typo\" is in no readable file ("),
        ] {
            let variable = |variable: &str| match variable {
                "HOME" => Some(home.path().display().to_string()),
                "AWS_PROFILE" => Some(name.to_owned()),
                _ => None,
            };
            let found = match Profile::of(&Arguments::of(&[], &variable)).credentials().await {
                Ok(Some(key)) => format!("{} {:?}", key.key_id, key.session_token),
                Ok(None) => "the host's role".into(),
                Err(error) => error.to_string(),
            };
            assert!(found.starts_with(expected), "{name}: {found}");
        }
    }
}
