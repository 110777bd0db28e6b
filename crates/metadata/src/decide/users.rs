//! Changes of users.

use std::collections::BTreeMap;

use milena_levels::Level;
use milena_security::{Acl, Principal, ScramCredential, ScramHash, Secret};

use super::{Decision, acls};
use crate::Image;
use crate::records::{ClusterSecretSet, NoteSet, ScramCredentialSet};

/// Sets and removes credentials. Returns for each whether it took effect: a credential that does not exist cannot be
/// removed. One that is set again with the same salt and password makes no record. Any other change of one
/// credential of a pair removes the other, so that the old password ends.
///
/// The first credential of a cluster comes with the secret that its brokers share, made of `random` bytes.
pub fn alter(image: &Image, asked: &[ScramCredentialSet], random: &Secret) -> Decision<Vec<bool>> {
    let exists = |it: &ScramCredentialSet| image.credential(&it.user, it.hash).is_some();
    let answer: Vec<_> = asked.iter().map(|it| it.credential.is_some() || exists(it)).collect();
    let mut records = Vec::new();
    if image.secret().is_none() && asked.iter().any(|it| it.credential.is_some()) {
        records.push(ClusterSecretSet(random.clone()).into());
    }
    let by_name = BTreeMap::from_iter(asked.iter().map(|it| ((&it.user, it.hash.code()), it)));
    for (change, _) in asked.iter().zip(&answer).filter(|(_, is_possible)| **is_possible) {
        let (user, stored) = (&change.user, image.credential(&change.user, change.hash));
        let marked = |is_single| change.credential.clone().map(|it| ScramCredential { is_single, ..it });
        if stored.is_some_and(|it| marked(it.is_single).as_ref() == Some(it)) {
            continue;
        }
        let hash = ScramHash::ALL.into_iter().find(|it| *it != change.hash).expect("there are two");
        let other = by_name.get(&(user, hash.code())).copied();
        let is_pair = other.and_then(salt).is_some_and(|it| Some(it) == salt(change));
        let credential = marked(!is_pair && image.level() >= Level::DURABLE);
        records.push(ScramCredentialSet { user: user.clone(), hash: change.hash, credential }.into());
        if other.is_none() && has_pair(image, user) {
            records.push(ScramCredentialSet { user: user.clone(), hash, credential: None }.into());
        }
    }
    Decision { records, answer }
}

fn salt(change: &ScramCredentialSet) -> Option<&[u8]> {
    change.credential.as_ref().map(|it| &it.salt[..])
}

/// Whether Milena has made both credentials of a user from one password. It sets them at once, with one salt. Of two
/// credentials from an earlier release that is not known: they count as a pair, unless they may come from Apache Kafka.
fn has_pair(image: &Image, user: &str) -> bool {
    let [Some(one), Some(other)] = ScramHash::ALL.map(|hash| image.credential(user, hash)) else {
        return false;
    };
    let is_imported = image.imported_coordinator_epoch().is_some();
    !(one.is_single || other.is_single) && (one.salt == other.salt || !is_imported)
}

/// Creates the first users of a cluster, and the ACLs of its administrator. Returns whether it did. Does nothing if the cluster has ever
/// had users, so that a restart cannot bring a deleted user back.
pub fn create_first(
    image: &Image,
    credentials: &[ScramCredentialSet],
    administrator: Option<&str>,
    random: &Secret,
) -> Decision<bool> {
    if image.secret().is_some() {
        return Decision::unchanged(false);
    }
    let mut records = alter(image, credentials, random).records;
    if let Some(name) = administrator {
        records.extend(acls::create(image, &Acl::for_everything(&Principal::user(name))).records);
        records.extend((image.level() >= Level::DURABLE).then(|| NoteSet::FirstUser(name.to_owned()).into()));
    }
    Decision { records, answer: true }
}
