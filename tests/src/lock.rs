//! A lock with the requests of Consul's Go library (`api/lock.go` in Consul's source). Vault and `consul lock` use it.

use serde_json::Value;

use crate::http::Client;

/// The flags by which the library recognizes its locks. It refuses a key with other flags.
const FLAGS: u64 = 0x2ddc_cbc0_77a5_8c18;
/// Longest time of a blocking query. The library waits for 15 s.
const WAIT: &str = "1s";

/// One program that competes for a lock.
#[derive(Debug)]
pub struct Lock<'a> {
    client: &'a Client,
    path: String,
    session: String,
}

impl<'a> Lock<'a> {
    /// Creates the program's session.
    ///
    /// # Panics
    /// The request fails.
    pub fn new(client: &'a Client, key: &str) -> Self {
        let created = client.put("/v1/session/create", &serde_json::json!({"Name": "Consul API Lock"}));
        let created: Value = created
            .and_then(|answer| serde_json::from_slice(&answer.body).map_err(|error| error.to_string()))
            .unwrap_or_else(|error| panic!("a session: {error}"));
        let session = created["ID"].as_str().unwrap_or_default().into();
        Self { client, path: format!("/v1/kv/{key}"), session }
    }

    /// Acquires the lock if it is free, else waits for a change. Returns whether the program holds it.
    ///
    /// # Panics
    /// A request fails, or the key has other flags.
    pub fn acquire(&self) -> bool {
        let Some(row) = self.row("") else { return self.put("acquire") };
        assert_eq!(row["Flags"], FLAGS, "Existing key does not match lock use: {row}");
        if row["Session"].is_null() {
            return self.put("acquire");
        }
        let _ = self.row(&format!("?wait={WAIT}&index={}", row["ModifyIndex"]));
        false
    }

    /// Whether the program still holds the lock.
    ///
    /// # Panics
    /// The request fails.
    pub fn is_held(&self) -> bool {
        self.row("?consistent").is_some_and(|row| row["Session"] == self.session.as_str())
    }

    /// Releases the lock.
    ///
    /// # Panics
    /// The request fails, or the program does not hold the lock.
    pub fn release(&self) {
        assert!(self.put("release"), "{}: not held", self.path);
    }

    /// Deletes the key if no session holds the lock, as `consul lock` does at its end.
    ///
    /// # Panics
    /// A request fails.
    pub fn destroy(&self) {
        if let Some(row) = self.row("").filter(|row| row["Session"].is_null()) {
            self.send("DELETE", &format!("?cas={}", row["ModifyIndex"]));
        }
    }

    fn put(&self, verb: &str) -> bool {
        self.send("PUT", &format!("?{verb}={}&flags={FLAGS}", self.session)).trim() == "true"
    }

    fn send(&self, method: &str, query: &str) -> String {
        let answer = self.client.send(method, &format!("{}{query}", self.path), &[], b"holder");
        let answer = answer.unwrap_or_else(|error| panic!("{error}"));
        assert_eq!(answer.status, 200, "{method} {}{query}: {}", self.path, answer.text());
        answer.text()
    }

    fn row(&self, query: &str) -> Option<Value> {
        let path = format!("{}{query}", self.path);
        let answer = self.client.get(&path).unwrap_or_else(|error| panic!("{error}"));
        let rows: Value = serde_json::from_slice(&answer.body).unwrap_or_default();
        (answer.status == 200).then(|| rows[0].clone())
    }
}
