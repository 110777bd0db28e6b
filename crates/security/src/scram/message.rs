//! The four messages of a SCRAM login, read as strictly as Kafka reads them, except that names beyond ASCII are
//! accepted.

use base64::Engine;
use base64::prelude::BASE64_STANDARD;

/// The client's first message: `n,[a=authzid],[m=..,]n=user,r=nonce[,extensions]`. The
/// extension `tokenauth=true` means that the user is a delegation token.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct ClientFirst<'a> {
    /// `n,[a=authzid],`, which the final message repeats.
    pub header: &'a str,
    /// Everything after the header, which the proof covers.
    pub bare: &'a str,
    /// The user that the client wants to act as, if it names one.
    pub authorization_id: Option<String>,
    pub user: String,
    pub nonce: &'a str,
    /// Whether `user` is the id of a delegation token.
    pub is_token: bool,
}

/// The server's first message: `r=nonce,s=salt,i=iterations`.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct ServerFirst<'a> {
    pub nonce: &'a str,
    pub salt: Vec<u8>,
    pub iterations: u32,
}

/// The client's final message: `c=header,r=nonce[,extensions],p=proof`.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct ClientFinal<'a> {
    pub header: Vec<u8>,
    pub nonce: &'a str,
    /// All before the proof, which the proof covers.
    pub without_proof: &'a str,
    pub proof: Vec<u8>,
}

impl<'a> ClientFirst<'a> {
    pub fn parse(token: &'a [u8]) -> Option<Self> {
        let text = text(token)?;
        // Anything but `n` asks for channel binding, or for a server that could have it.
        let (authorization_id, _) = text.strip_prefix("n,")?.split_once(',')?;
        let (header, bare) = text.split_at("n,,".len() + authorization_id.len());
        let mut fields = bare.split(',').peekable();
        fields.next_if(|field| field.starts_with("m="));
        let mut first = Self {
            header,
            bare,
            authorization_id: match authorization_id {
                "" => None,
                id => Some(unescape(id.strip_prefix("a=")?)?),
            },
            user: unescape(fields.next()?.strip_prefix("n=")?)?,
            nonce: nonce(fields.next()?)?,
            is_token: false,
        };
        for field in fields {
            let (name, value) = extension(field)?;
            first.is_token |= name == "tokenauth" && value.eq_ignore_ascii_case("true");
        }
        Some(first)
    }
}

impl<'a> ServerFirst<'a> {
    pub fn parse(token: &'a [u8]) -> Option<Self> {
        let mut fields = text(token)?.split(',');
        let first = Self {
            nonce: nonce(fields.next()?)?,
            salt: BASE64_STANDARD.decode(fields.next()?.strip_prefix("s=")?).ok()?,
            iterations: fields.next()?.strip_prefix("i=")?.parse().ok()?,
        };
        fields.all(|field| extension(field).is_some()).then_some(first)
    }
}

impl<'a> ClientFinal<'a> {
    pub fn parse(token: &'a [u8]) -> Option<Self> {
        let (without_proof, proof) = text(token)?.rsplit_once(",p=")?;
        let mut fields = without_proof.split(',');
        let last = Self {
            header: BASE64_STANDARD.decode(fields.next()?.strip_prefix("c=")?).ok()?,
            nonce: nonce(fields.next()?)?,
            without_proof,
            proof: BASE64_STANDARD.decode(proof).ok()?,
        };
        fields.all(|field| extension(field).is_some()).then_some(last)
    }
}

/// The server's final message, its own proof.
pub(crate) fn server_final(signature: &[u8]) -> Vec<u8> {
    format!("v={}", BASE64_STANDARD.encode(signature)).into_bytes()
}

fn text(token: &[u8]) -> Option<&str> {
    std::str::from_utf8(token).ok().filter(|text| !text.contains('\0'))
}

fn nonce(field: &str) -> Option<&str> {
    let nonce = field.strip_prefix("r=")?;
    (!nonce.is_empty() && nonce.bytes().all(|byte| byte.is_ascii_graphic())).then_some(nonce)
}

/// Name and value of an extension. Unknown ones are ignored, but must be well formed.
fn extension(field: &str) -> Option<(&str, &str)> {
    let named = |name: &str| !name.is_empty() && name.bytes().all(|byte| byte.is_ascii_alphabetic());
    field.split_once('=').filter(|(name, value)| named(name) && !value.is_empty())
}

/// A user's name in the form that messages carry.
pub(crate) fn escape(name: &str) -> String {
    name.replace('=', "=3D").replace(',', "=2C")
}

/// The name of a user from a message; nothing if a `=` starts no valid escape.
fn unescape(name: &str) -> Option<String> {
    let mut parts = name.split('=');
    let mut plain = parts.next()?.to_owned();
    for part in parts {
        let (sign, rest) = part.split_at_checked(2)?;
        plain.push(match sign {
            "2C" => ',',
            "3D" => '=',
            _ => return None,
        });
        plain.push_str(rest);
    }
    (!plain.is_empty()).then_some(plain)
}
