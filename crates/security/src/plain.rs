//! Tokens of the mechanism PLAIN (RFC 4616): `authorization id NUL user NUL password`.

use crate::Secret;
use crate::login::{Accounts, Proved, Reason};
use crate::scram::{ScramCredential, ScramHash};
use crate::secret::same;

/// The token of a client that acts as itself.
pub(crate) fn token(user: &str, password: &Secret) -> Vec<u8> {
    [b"\0", user.as_bytes(), b"\0", password.expose()].concat()
}

/// The user name in the token, not verified.
pub(crate) fn named_user(token: &[u8]) -> Option<String> {
    // In a token of two parts the second may be the password.
    let mut parts = token.split(|byte| *byte == 0);
    let (user, _password) = (parts.nth(1)?, parts.next()?);
    std::str::from_utf8(user).ok().map(str::to_owned)
}

/// The user that the token authenticates, and the matching SCRAM credential unless the user is from the JAAS text.
pub(crate) fn check(token: &[u8], accounts: &dyn Accounts) -> Result<(String, Option<Proved>), Reason> {
    let parts: Vec<&[u8]> = token.splitn(4, |byte| *byte == 0).collect();
    let [authorization_id, user, password] = parts[..] else { return Err(Reason::Parts(parts.len())) };
    let user = std::str::from_utf8(user).map_err(|_| Reason::Malformed)?;
    if user.is_empty() {
        return Err(Reason::NoUser);
    }
    if password.is_empty() {
        return Err(Reason::NoPassword);
    }
    let proved = check_password(user, password, accounts)?;
    if !authorization_id.is_empty() && authorization_id != user.as_bytes() {
        return Err(Reason::OtherAuthorizationId);
    }
    Ok((user.to_owned(), proved))
}

fn check_password(user: &str, password: &[u8], accounts: &dyn Accounts) -> Result<Option<Proved>, Reason> {
    let stored = accounts.password(user);
    // Compare for an unknown user too, so that timing does not reveal which users exist.
    let fits = same(password, stored.as_ref().unwrap_or(&accounts.decoy_secret()).expose());
    if fits && stored.is_some() {
        return Ok(None);
    }
    let mut known = stored.is_some();
    if accounts.plain_for_scram_users() {
        // For the same reason every failure costs one slow hash.
        let credential =
            ScramHash::ALL.into_iter().find_map(|hash| Some((hash, accounts.scram(user, hash)?)));
        let in_scram = credential.is_some();
        let (hash, credential) = credential.unwrap_or_else(|| {
            let hash = ScramHash::Sha256;
            let secret = accounts.decoy_secret();
            (hash, ScramCredential::decoy(hash, &secret, user, accounts.decoy_iterations()))
        });
        if credential.verify(hash, &password.to_vec().into()) && in_scram {
            return Ok(Some((hash, credential)));
        }
        known |= in_scram;
    }
    Err(if known { Reason::WrongPassword } else { Reason::UnknownUser })
}
