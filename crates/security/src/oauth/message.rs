//! The first message of a client: `n,a=USER,^Aauth=Bearer TOKEN^Akey=value^A^A`.

use crate::Secret;

/// Ends the parts of a message. Alone it is the client's answer to [`REFUSAL`].
const SEPARATOR: char = '\u{1}';

/// Tells the client that its token is not accepted. The client answers, and only then does the login fail.
pub(crate) const REFUSAL: &str = r#"{"status":"invalid_token"}"#;

/// The answer of a client to a refusal.
pub(crate) const CONTINUE: &[u8] = b"\x01";

/// A name and a value that a client sends with its token (KIP-342). Some clusters choose a tenant by them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TokenExtension(String);

impl TokenExtension {
    /// `None` unless the name has only letters and is not `auth`, and the value is printable ASCII.
    pub fn new(name: &str, value: &str) -> Option<Self> {
        let is_name = !name.is_empty() && name != "auth" && name.bytes().all(|it| it.is_ascii_alphabetic());
        let is_value =
            !value.is_empty() && value.bytes().all(|it| it.is_ascii_graphic() || b" \t\r\n".contains(&it));
        (is_name && is_value).then(|| Self(format!("{name}={value}")))
    }
}

/// The first message of a client.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct InitialMessage<'a> {
    /// The user that the client wants to act as; empty for the token's own user.
    pub authorization_id: String,
    pub token: &'a str,
}

impl<'a> InitialMessage<'a> {
    /// The message of a client that presents `token` and acts as its user.
    pub fn write(token: &Secret, extensions: &[TokenExtension]) -> Vec<u8> {
        let extensions: String = extensions.iter().flat_map(|it| ["\x01", &it.0]).collect();
        [b"n,,\x01auth=Bearer ", token.expose(), extensions.as_bytes(), b"\x01\x01"].concat()
    }

    /// Reads a message. Its extensions are ignored.
    pub fn read(message: &'a [u8]) -> Option<Self> {
        let (header, parts) = std::str::from_utf8(message).ok()?.split_once(SEPARATOR)?;
        let user = header.strip_prefix("n,")?.strip_suffix(',')?;
        let authorization_id = match user.strip_prefix("a=") {
            Some(user) if !user.is_empty() && !user.contains(',') => unescape(user)?,
            None if user.is_empty() => String::new(),
            _ => return None,
        };
        let parts = parts.strip_suffix(SEPARATOR)?.strip_suffix(SEPARATOR)?;
        let mut token = None;
        for part in parts.split(SEPARATOR) {
            let (key, value) = part.split_once('=')?;
            if key.is_empty() || !key.bytes().all(|byte| byte.is_ascii_alphabetic()) || value.is_empty() {
                return None;
            }
            if key == "auth" && token.replace(value).is_some() {
                return None;
            }
        }
        let (scheme, token) = token?.split_once(' ')?;
        scheme.eq_ignore_ascii_case("bearer").then(|| Self { authorization_id, token: token.trim_start() })
    }
}

/// Names contain `,` and `=` as `=2C` and `=3D`.
fn unescape(name: &str) -> Option<String> {
    let mut parts = name.split('=');
    let mut plain = parts.next()?.to_owned();
    for part in parts {
        let (sign, rest) = match part.strip_prefix("2C") {
            Some(rest) => (',', rest),
            None => ('=', part.strip_prefix("3D")?),
        };
        plain.push(sign);
        plain.push_str(rest);
    }
    Some(plain)
}
