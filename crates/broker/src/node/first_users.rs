//! Creates the first users of a cluster: those that `kafka-storage format --add-scram` has left in the data directory,
//! those of `KAFKA_CLIENT_USERS`, and the administrator of `MILENA_BOOTSTRAP_USER`, who may do everything.

use milena_config::BrokerConfig;
use milena_config::first_user::FirstUser;
use milena_levels::Level;
use milena_listeners::sockets::Bound;
use milena_metadata::decide::users;
use milena_metadata::records::ScramCredentialSet;
use milena_metadata::{Image, Refusal};
use milena_security::{
    Acl, DEFAULT_ITERATIONS, ResourceType, ScramCredential, ScramHash, Secret, WILDCARD, random_text,
};
use milena_storage_format::stored_users;
use tracing::{info, warn};

use crate::node::member::Member;
use crate::node::start::StartError;

/// The first users that the settings name.
pub(crate) struct FirstUsers {
    pub(crate) administrator: Option<FirstUser>,
    /// They get no permissions.
    pub(crate) others: Vec<FirstUser>,
}

/// Creates the users if the cluster has never had any. Returns the metadata index that contains them.
pub(crate) async fn create(member: &Member, users: &FirstUsers) -> Result<u64, StartError> {
    let (config, controller, data_dir) = (&member.config, &member.controller, member.data_dirs.first());
    let administrator = users.administrator.as_ref();
    let left = data_dir.first_users().map_err(StartError::data_dir(data_dir.root()))?;
    if left.is_none() && administrator.is_none() && users.others.is_empty() {
        return Ok(0);
    }
    let mut index = 0;
    let mut is_first = controller.image().secret().is_none();
    if is_first {
        let mut credentials = left.as_deref().and_then(stored_users::decode).unwrap_or_default();
        credentials.extend(users.others.iter().chain(administrator).flat_map(credentials_of));
        let name = administrator.map(|user| user.name.as_str());
        if name.is_some()
            && config.allow_everyone_if_no_acl_found()
            && controller.image().level() < Level::DURABLE
        {
            return Err(StartError::FirstUserCloses);
        }
        let secret = milena_random::bytes::<32>().to_vec().into();
        let decide =
            |image: &Image| Ok::<_, Refusal>(users::create_first(image, &credentials, name, &secret));
        (is_first, index) = member.change(decide).await?;
        // An attempt without an answer may have created them.
        is_first |= controller.image().secret() == Some(&secret);
        for credential in credentials.iter().filter(|_| is_first) {
            info!(user = credential.user, mechanism = credential.hash.mechanism(), "user created");
        }
    }
    if !is_first {
        explain(&controller.image(), left.is_some(), administrator);
    }
    data_dir.forget_first_users().map_err(StartError::data_dir(data_dir.root()))?;
    Ok(index)
}

/// Warns of settings that keep every client out, although they seem to let some in.
pub(crate) fn warn_of_dead_ends(config: &BrokerConfig, listeners: &[Bound], image: &Image) {
    for listener in listeners.iter().filter(|_| image.users().next().is_none()) {
        if listener.sasl.as_ref().is_some_and(|sasl| sasl.users.is_empty() && sasl.tokens.is_none()) {
            warn!(
                listener = &*listener.name,
                "the listener asks for logins, but the cluster has no user: start with MILENA_BOOTSTRAP_USER=NAME:PASSWORD, or \
                 run `milena security user add` on a listener without logins"
            );
        }
    }
    let is_for_all = |acl: &&Acl| {
        acl.resource.kind == ResourceType::Topic
            && &*acl.resource.name == WILDCARD
            && Some(&acl.principal) != image.acls().first_user()
    };
    if config.allow_everyone_if_no_acl_found()
        && let Some(acl) = image.acls().iter().find(is_for_all)
    {
        warn!(
            principal = acl.principal.as_str(),
            "allow.everyone.if.no.acl.found=true has no effect on topics: this principal has an entry for '*', so no \
             topic is without one; put the principal into super.users and remove its entries"
        );
    }
}

/// The user's password for every mechanism. One salt makes them a pair.
fn credentials_of(user: &FirstUser) -> impl Iterator<Item = ScramCredentialSet> {
    let password = Secret::from(user.password.as_str());
    let salt = random_text(milena_random::bytes()).into_bytes();
    ScramHash::ALL.into_iter().map(move |hash| {
        let credential = ScramCredential::from_password(hash, &password, salt.clone(), DEFAULT_ITERATIONS);
        let credential = Some(credential.expect("the default number of iterations is accepted"));
        ScramCredentialSet { user: user.name.clone(), hash, credential }
    })
}

/// Says that a cluster with users keeps them as they are.
fn explain(image: &Image, has_left: bool, administrator: Option<&FirstUser>) {
    if has_left {
        warn!(
            "the users of `kafka-storage format --add-scram` are not created: the cluster has had users before"
        );
    }
    let Some(user) = administrator else { return };
    let password = Secret::from(user.password.as_str());
    let is_same =
        |hash| image.credential(&user.name, hash).is_some_and(|known| known.verify(hash, &password));
    // The variable stays as it is when a container starts again.
    if !ScramHash::ALL.into_iter().any(is_same) {
        warn!(
            user = user.name,
            "MILENA_BOOTSTRAP_USER has no effect: the cluster has had users before; change them with `milena security user`"
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use milena_storage_format::stored_users::{decode, encode};

    #[test]
    fn users_are_read_as_they_were_left() {
        let user = FirstUser { name: "a b\n".to_owned(), password: "swordfish".to_owned() };
        let users: Vec<_> = credentials_of(&user).collect();
        assert_eq!(decode(&encode(&users)), Some(users));
        assert_eq!(decode("bogus"), None);
    }
}
