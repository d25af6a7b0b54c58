//! The encryption keys of a pool: the first one encrypts, all of them decrypt. Kept in memory and optionally in a file.
//!
//! Keys are rotated without interruption in three steps: install the new key on every member, use it, then remove the
//! old one (`key_rounds` refuses a step if a member is not ready). The file is a JSON list of keys in base64, the
//! encryption key first, mode 0600. It takes precedence over the configured key, which may predate a rotation. Keys are
//! never logged. `envelope` does the encryption.

use std::{
    fmt, fs, io,
    path::{Path, PathBuf},
    sync::Arc,
};

use arc_swap::ArcSwap;
use aws_lc_rs::{
    aead::{AES_128_GCM, AES_256_GCM, LessSafeKey, UnboundKey},
    rand::{SecureRandom, SystemRandom},
};
use base64::{Engine, engine::general_purpose::STANDARD};
use lictor_sys::durable_files;
use parking_lot::Mutex;

use super::limits::MAX_KEYS;

/// Length in bytes of a key from [`GossipKey::generate`]: AES-256.
const NEW_KEY_BYTES: usize = 32;

/// An AES-GCM key: 16 bytes (AES-128) or 32 bytes (AES-256).
#[derive(Clone, PartialEq, Eq)]
pub struct GossipKey(Vec<u8>);

/// Why a text is not a valid key.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum KeyError {
    #[error("not valid base64 (create a key with `lictor keygen`)")]
    Encoding,
    /// It has the wrong length. Consul also accepts 24 bytes, but AES-192 is not supported here.
    #[error("expected 16 or 32 bytes, found {0} (create a key with `lictor keygen`)")]
    Length(usize),
    /// The system provides no random bytes.
    #[error("the system's random number generator failed")]
    Random,
}

impl GossipKey {
    /// Generates a random key of 32 bytes.
    ///
    /// # Errors
    /// The system provides no random bytes.
    pub fn generate() -> Result<Self, KeyError> {
        let mut bytes = vec![0; NEW_KEY_BYTES];
        SystemRandom::new().fill(&mut bytes).map_err(|_| KeyError::Random)?;
        Ok(Self(bytes))
    }

    /// Parses a key in base64.
    ///
    /// # Errors
    /// The text is not base64, or the key does not have 16 or 32 bytes.
    pub fn parse(text: &str) -> Result<Self, KeyError> {
        let bytes = STANDARD.decode(text.trim()).map_err(|_| KeyError::Encoding)?;
        match bytes.len() {
            16 | 32 => Ok(Self(bytes)),
            length => Err(KeyError::Length(length)),
        }
    }

    /// The secret key in base64. Never log it.
    pub fn reveal(&self) -> String {
        STANDARD.encode(&self.0)
    }

    fn cipher(&self) -> Option<LessSafeKey> {
        let algorithm = if self.0.len() == 16 { &AES_128_GCM } else { &AES_256_GCM };
        // Cannot fail: `parse` and `generate` ensure a valid length.
        Some(LessSafeKey::new(UnboundKey::new(algorithm, &self.0).ok()?))
    }
}

impl fmt::Debug for GossipKey {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "GossipKey({} bytes)", self.0.len())
    }
}

/// Why a keyring could not be opened or changed.
#[derive(Debug, thiserror::Error)]
pub enum KeyringError {
    /// The pool is not encrypted.
    #[error("Keyring is empty (encryption not enabled)")]
    Empty,
    #[error("invalid key: {0}")]
    Key(#[from] KeyError),
    /// The key must be installed before it can be used.
    #[error("requested key is not in the keyring")]
    Absent,
    /// The encryption key cannot be removed.
    #[error("removing the primary key is not allowed")]
    Primary,
    /// The number of keys is limited, because each of them is tried on a message that cannot be decrypted.
    #[error("the keyring has reached its limit of {MAX_KEYS} keys; remove an unused one")]
    Full,
    /// The keyring file cannot be used.
    #[error("{}: {reason}", path.display())]
    File { path: PathBuf, reason: io::Error },
}

/// An immutable snapshot of the keys.
#[derive(Default)]
pub(super) struct Keys {
    keys: Vec<GossipKey>,
    ciphers: Vec<LessSafeKey>,
}

impl Keys {
    fn new(keys: Vec<GossipKey>) -> Self {
        let ciphers = keys.iter().filter_map(GossipKey::cipher).collect();
        Self { keys, ciphers }
    }

    /// The encryption key.
    pub fn first(&self) -> Option<&LessSafeKey> {
        self.ciphers.first()
    }

    /// The decryption keys, with the encryption key first.
    pub fn all(&self) -> &[LessSafeKey] {
        &self.ciphers
    }
}

struct KeyringState {
    keys: ArcSwap<Keys>,
    file: Option<PathBuf>,
    /// Serializes changes.
    changing: Mutex<()>,
    opens_plain: bool,
    seals: bool,
}

/// The keys of this node for one pool. Clones share the same keys.
#[derive(Clone)]
pub struct Keyring {
    state: Arc<KeyringState>,
}

impl Default for Keyring {
    fn default() -> Self {
        Self::of(Keys::default(), None)
    }
}

impl fmt::Debug for Keyring {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let count = self.state.keys.load().keys.len();
        formatter.debug_struct("Keyring").field("keys", &count).field("file", &self.state.file).finish_non_exhaustive()
    }
}

impl Keyring {
    fn of(keys: Keys, file: Option<PathBuf>) -> Self {
        let state = KeyringState {
            keys: ArcSwap::from_pointee(keys),
            file,
            changing: Mutex::new(()),
            opens_plain: false,
            seals: true,
        };
        Self { state: Arc::new(state) }
    }

    /// Creates a keyring without a file. The first key encrypts. Without keys, the pool is not encrypted.
    pub fn in_memory(keys: Vec<GossipKey>) -> Self {
        Self::of(Keys::new(keys), None)
    }

    /// Opens a keyring file. If it does not exist, it is created with the configured key. Without that key, no file is
    /// created and the pool is not encrypted. Blocks.
    ///
    /// # Errors
    /// The file cannot be read or written, or is not a list of keys.
    pub fn open(file: &Path, configured: Option<GossipKey>) -> Result<Self, KeyringError> {
        let Some(keys) = Self::stored_keys(file)? else {
            let keys: Vec<_> = configured.into_iter().collect();
            if !keys.is_empty() {
                write(file, &keys).map_err(|reason| KeyringError::File { path: file.to_owned(), reason })?;
            }
            return Ok(Self::of(Keys::new(keys), Some(file.to_owned())));
        };
        if configured.is_some_and(|configured| !keys.contains(&configured)) {
            tracing::warn!(file = %file.display(),
                "configured gossip key is not in the keyring file, which takes precedence; update the configuration");
        }
        Ok(Self::of(Keys::new(keys), Some(file.to_owned())))
    }

    /// The keys in a file; `None` if it is missing.
    pub fn stored_keys(file: &Path) -> Result<Option<Vec<GossipKey>>, KeyringError> {
        match fs::read(file).and_then(|bytes| read(&bytes).map_err(io::Error::other)) {
            Ok(keys) => Ok(Some(keys)),
            Err(reason) if reason.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(reason) => Err(KeyringError::File { path: file.to_owned(), reason }),
        }
    }

    /// Returns a keyring with these keys that also accepts plain messages (`opens_plain`) or sends plain messages
    /// (`seals` is false). This allows enabling encryption in a running pool.
    #[must_use]
    pub fn lenient(self, opens_plain: bool, seals: bool) -> Self {
        let keys = self.state.keys.load_full();
        let state = KeyringState {
            keys: ArcSwap::new(keys),
            file: self.state.file.clone(),
            changing: Mutex::new(()),
            opens_plain,
            seals,
        };
        Self { state: Arc::new(state) }
    }

    /// Whether the keyring has a key.
    pub fn is_encrypted(&self) -> bool {
        !self.state.keys.load().keys.is_empty()
    }

    /// The keys in base64, with the encryption key first.
    pub fn reveal(&self) -> Vec<String> {
        self.state.keys.load().keys.iter().map(GossipKey::reveal).collect()
    }

    pub(super) fn keys(&self) -> Arc<Keys> {
        self.state.keys.load_full()
    }

    /// Whether plain messages are accepted.
    pub(super) fn opens_plain(&self) -> bool {
        self.state.opens_plain || !self.is_encrypted()
    }

    /// Whether sent messages are encrypted.
    pub(super) fn seals(&self) -> bool {
        self.state.seals
    }

    /// Adds `key` for decryption. Adding an existing key is not an error.
    ///
    /// # Errors
    /// The keyring is empty or full, or its file cannot be written. Nothing was changed.
    pub fn install(&self, key: GossipKey) -> Result<(), KeyringError> {
        self.change(|keys| {
            if keys.contains(&key) {
                return Ok(());
            }
            if keys.len() >= MAX_KEYS {
                return Err(KeyringError::Full);
            }
            keys.push(key);
            Ok(())
        })
    }

    /// Makes `key` the encryption key.
    ///
    /// # Errors
    /// The key is not installed, or the file cannot be written. Nothing was changed.
    pub fn use_key(&self, key: &GossipKey) -> Result<(), KeyringError> {
        self.change(|keys| {
            let index = keys.iter().position(|installed| installed == key).ok_or(KeyringError::Absent)?;
            keys[..=index].rotate_right(1);
            Ok(())
        })
    }

    /// Removes `key`. Removing an unknown key is not an error.
    ///
    /// # Errors
    /// It is the encryption key, or the file cannot be written. Nothing was changed.
    pub fn remove(&self, key: &GossipKey) -> Result<(), KeyringError> {
        self.change(|keys| {
            if keys.first() == Some(key) {
                return Err(KeyringError::Primary);
            }
            keys.retain(|installed| installed != key);
            Ok(())
        })
    }

    /// Replaces all keys by these, which are in the format of [`Keyring::reveal`].
    ///
    /// # Errors
    /// The keyring or the list is empty, the list is invalid, or the file cannot be written. Nothing was changed.
    pub fn replace(&self, texts: &[String]) -> Result<(), KeyringError> {
        self.change(|keys| {
            *keys = texts.iter().map(|text| GossipKey::parse(text)).collect::<Result<_, _>>()?;
            match keys.len() {
                0 => Err(KeyringError::Empty),
                1..=MAX_KEYS => Ok(()),
                _ => Err(KeyringError::Full),
            }
        })
    }

    fn change(&self, change: impl FnOnce(&mut Vec<GossipKey>) -> Result<(), KeyringError>) -> Result<(), KeyringError> {
        let _changing = self.state.changing.lock();
        let before = self.state.keys.load_full();
        if before.keys.is_empty() {
            return Err(KeyringError::Empty);
        }
        let mut keys = before.keys.clone();
        change(&mut keys)?;
        if keys != before.keys {
            if let Some(file) = &self.state.file {
                write(file, &keys).map_err(|reason| KeyringError::File { path: file.clone(), reason })?;
            }
            self.state.keys.store(Arc::new(Keys::new(keys)));
        }
        Ok(())
    }
}

/// Why the content of a keyring file is invalid.
#[derive(Debug, thiserror::Error)]
enum FormatError {
    #[error("not a JSON list of keys in base64")]
    NotAList,
    #[error("expected 1 to {MAX_KEYS} keys, found {0}")]
    Count(usize),
    #[error("invalid key {number}: {reason}")]
    Key { number: usize, reason: KeyError },
}

fn read(bytes: &[u8]) -> Result<Vec<GossipKey>, FormatError> {
    let texts: Vec<String> = serde_json::from_slice(bytes).map_err(|_| FormatError::NotAList)?;
    if texts.is_empty() || texts.len() > MAX_KEYS {
        return Err(FormatError::Count(texts.len()));
    }
    let parse = |(index, text): (usize, &String)| {
        GossipKey::parse(text).map_err(|reason| FormatError::Key { number: index + 1, reason })
    };
    texts.iter().enumerate().map(parse).collect()
}

/// Writes the keys durably: a member that lost a key in use would be cut off from the pool.
fn write(file: &Path, keys: &[GossipKey]) -> io::Result<()> {
    let directory = file.parent().unwrap_or(Path::new("."));
    durable_files::create_directory(directory)?;
    let texts: Vec<_> = keys.iter().map(GossipKey::reveal).collect();
    durable_files::replace(file, serde_json::to_vec_pretty(&texts)?)
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use lictor_sys::durable_files::recorder;

    use super::*;

    #[test]
    fn keys_are_read_as_operators_write_them() {
        let zeros = |count| STANDARD.encode(vec![0; count]);
        for (text, problem) in [
            (zeros(16), None),
            (format!(" {}\n", zeros(32)), None),
            (zeros(24), Some(KeyError::Length(24))),
            (String::new(), Some(KeyError::Length(0))),
            ("abc".into(), Some(KeyError::Encoding)),
        ] {
            assert_eq!(GossipKey::parse(&text).err(), problem, "{text:?}");
        }
        let key = GossipKey::generate().unwrap();
        assert_eq!(GossipKey::parse(&key.reveal()), Ok(key.clone()));
        assert_ne!(GossipKey::generate().unwrap(), key);
        assert!(!format!("{key:?}").contains(&key.reveal()), "no key in a log");
    }

    #[test]
    fn a_rotation_outlives_a_restart_and_the_file_counts_more_than_the_configuration() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("gossip/lan.keyring");
        let old = GossipKey::generate().unwrap();
        let new = GossipKey::generate().unwrap();
        let ring = Keyring::open(&file, Some(old.clone())).unwrap();
        assert!(matches!(ring.use_key(&new), Err(KeyringError::Absent)));
        assert!(recorder::is_durable(|| ring.install(new.clone()).unwrap()));
        ring.install(new.clone()).unwrap();
        assert_eq!(ring.reveal(), [old.reveal(), new.reveal()]);
        assert!(matches!(ring.remove(&old), Err(KeyringError::Primary)));
        ring.use_key(&new).unwrap();
        ring.remove(&old).unwrap();
        let again = Keyring::open(&file, Some(old)).unwrap();
        assert_eq!(again.reveal(), [new.reveal()]);
        assert_eq!(fs::metadata(&file).unwrap().permissions().mode() & 0o777, 0o600);
        for broken in ["", "[]", "{}", r#"["abc"]"#] {
            fs::write(&file, broken).unwrap();
            let error = Keyring::open(&file, None).unwrap_err().to_string();
            assert!(error.contains("lan.keyring"), "{error}");
        }
    }

    #[test]
    fn an_unencrypted_pool_has_no_file_and_takes_no_key() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("lan.keyring");
        let ring = Keyring::open(&file, None).unwrap();
        assert!(matches!(ring.install(GossipKey::generate().unwrap()), Err(KeyringError::Empty)));
        assert!(!file.exists() && !ring.is_encrypted());
    }

    #[test]
    fn the_number_of_keys_is_bounded() {
        let ring = Keyring::in_memory(vec![GossipKey::generate().unwrap()]);
        for _ in 1..MAX_KEYS {
            ring.install(GossipKey::generate().unwrap()).unwrap();
        }
        assert!(matches!(ring.install(GossipKey::generate().unwrap()), Err(KeyringError::Full)));
    }
}
