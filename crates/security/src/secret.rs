//! Passwords and keys that never show in logs, errors or debug output.

use std::fmt;
use std::sync::Arc;

use ring::hmac;
use zeroize::Zeroizing;

/// A password or a key. It prints as `[hidden]` and is overwritten when the last copy is dropped.
#[derive(Clone)]
pub struct Secret(Arc<Zeroizing<Vec<u8>>>);

impl Secret {
    /// The bytes themselves. Anything derived from them is a secret too.
    pub fn expose(&self) -> &[u8] {
        &self.0
    }
}

impl From<Vec<u8>> for Secret {
    fn from(bytes: Vec<u8>) -> Self {
        Self(Arc::new(Zeroizing::new(bytes)))
    }
}

impl From<String> for Secret {
    fn from(text: String) -> Self {
        text.into_bytes().into()
    }
}

impl From<&str> for Secret {
    fn from(text: &str) -> Self {
        text.to_owned().into()
    }
}

/// Takes the same time wherever the first difference is.
impl PartialEq for Secret {
    fn eq(&self, other: &Self) -> bool {
        same(self.expose(), other.expose())
    }
}

impl Eq for Secret {}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("[hidden]")
    }
}

/// Compares two secrets in a time that does not depend on where they differ.
///
/// Compares HMACs of both instead of the bytes, so that a difference in length is hidden too.
pub(crate) fn same(one: &[u8], other: &[u8]) -> bool {
    let key = hmac::Key::new(hmac::HMAC_SHA256, b"comparison");
    hmac::verify(&key, one, hmac::sign(&key, other).as_ref()).is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_secret_is_hidden_and_compared_by_content() {
        let secret = Secret::from("swordfish");
        assert_eq!(format!("{secret:?} {:?}", Some(&secret)), "[hidden] Some([hidden])");
        for (other, want) in [("swordfish", true), ("swordfisH", false), ("sword", false), ("", false)] {
            assert_eq!(secret == Secret::from(other), want, "{other}");
        }
    }
}
