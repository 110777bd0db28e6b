//! Users that log in with a password.

use milena_client::{Client, Error, Target};
use milena_security::{RANDOM_BYTES, ScramHash, Secret, random_text};
use milena_wire::ErrorCode;
use milena_wire::alter_user_scram_credentials::{
    AlterUserScramCredentialsRequest, ScramCredentialDeletion, ScramCredentialUpsertion,
};
use milena_wire::describe_user_scram_credentials::{DescribeUserScramCredentialsRequest, UserName};

use super::check;

/// A user with the iterations of the password for each mechanism.
pub type User = (String, Vec<(ScramHash, i32)>);

/// A change of a user's password for one mechanism.
#[derive(Debug, Clone)]
pub enum Change {
    Set {
        /// The mechanism.
        hash: ScramHash,
        /// How often the password is hashed.
        iterations: u32,
        password: Secret,
    },
    Remove(ScramHash),
}

/// The users of these names, or all if there are none. Names without a user are left out.
pub async fn describe(client: &Client, names: &[String]) -> Result<Vec<User>, Error> {
    let named = names.iter().map(|name| UserName { name: name.into() }).collect();
    let request = DescribeUserScramCredentialsRequest { users: Some(named) };
    let answer = client.send_to(Target::Controller, request).await?;
    let what = || "list users".to_owned();
    check(what, answer.error_code, answer.error_message.as_deref())?;
    let mut users = Vec::new();
    for it in answer.results.iter().filter(|it| it.error_code != ErrorCode::ResourceNotFound.code()) {
        check(what, it.error_code, it.error_message.as_deref())?;
        let infos = it.credential_infos.iter();
        let known = infos.filter_map(|info| Some((ScramHash::from_code(info.mechanism)?, info.iterations)));
        users.push((it.user.to_string(), known.collect()));
    }
    Ok(users)
}

/// Changes a user. The broker gets the password salted and hashed. One password gets one salt in one request, by which the
/// broker knows that its credentials are a pair.
pub async fn alter(client: &Client, user: &str, changes: &[Change]) -> Result<(), Error> {
    let mut request = AlterUserScramCredentialsRequest::default();
    let mut salts: Vec<(&Secret, Vec<u8>)> = Vec::new();
    for change in changes {
        match change {
            Change::Remove(hash) => {
                request.deletions.push(ScramCredentialDeletion { name: user.into(), mechanism: hash.code() })
            }
            Change::Set { hash, iterations, password } => {
                let salt = salts.iter().find(|it| it.0 == password).map_or_else(salt, |it| it.1.clone());
                salts.push((password, salt.clone()));
                let salted = hash.salt_password(password, &salt, *iterations);
                request.upsertions.push(ScramCredentialUpsertion {
                    name: user.into(),
                    mechanism: hash.code(),
                    iterations: iterations.cast_signed(),
                    salt: salt.into(),
                    salted_password: salted.expose().to_vec().into(),
                });
            }
        }
    }
    let answer = client.send_to(Target::Controller, request).await?;
    let mut results = answer.results.iter();
    results.try_for_each(|it| {
        check(|| format!("change user {user}"), it.error_code, it.error_message.as_deref())
    })
}

/// A new salt for a password.
pub fn salt() -> Vec<u8> {
    let mut random = [0; RANDOM_BYTES];
    getrandom::fill(&mut random).expect("the kernel gives random bytes");
    random_text(random).into_bytes()
}
