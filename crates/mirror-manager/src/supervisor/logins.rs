//! Names the users and rights that applications would miss after a failover, and that the mirror does not copy.

use std::collections::BTreeSet;

use milena_metadata::Image;
use milena_metadata::mirror::Mirror;
use milena_reports::readiness::{NEEDED, USER};
use milena_reports::words::listed;
use milena_security::{Acl, Permission, ResourceType, ScramHash};

use crate::MirrorManager;
use crate::error::MirrorError;
use crate::source::settings::Users;
use crate::source::{Source, SourceAcls};

/// What the source had when it was last asked. Each report compares anew, so that it shows what an operator has added
/// since the source was lost.
pub(super) struct Logins {
    users: Result<Users, MirrorError>,
    rights: BTreeSet<Acl>,
}

impl Logins {
    /// Fails if the source does not answer now. A mirror of some topics is not expected to have all rights.
    pub(super) async fn read(
        manager: &MirrorManager,
        source: &Source,
        mirror: &Mirror,
    ) -> Result<Self, MirrorError> {
        let users = match source.users().await {
            Err(error @ MirrorError::Unavailable(_)) => return Err(error),
            users => users,
        };
        let mut rights = BTreeSet::new();
        if manager.has_authorizer
            && !mirror.copies_acls
            && mirror.topics.included == ["*"]
            && let SourceAcls::Listed(entries, _) = source.acls().await?
        {
            rights = entries;
            // Each cluster has its own operators.
            rights
                .retain(|it| it.permission == Permission::Allow && it.resource.kind != ResourceType::Cluster);
        }
        Ok(Self { users, rights })
    }

    /// Sentences about what this cluster lacks.
    pub(super) fn lacking(&self, image: &Image) -> Vec<String> {
        let ours = BTreeSet::from_iter(image.users().map(|(user, hash, _)| (user, hash.code())));
        let users = self.users.iter().flatten().filter_map(|(user, codes)| {
            let is_missing =
                |it: &ScramHash| codes.contains(&it.code()) && !ours.contains(&(user.as_str(), it.code()));
            let mechanisms = listed(ScramHash::ALL.into_iter().filter(is_missing).map(ScramHash::mechanism))?;
            Some(format!("{USER}{user}: only the source has a password for {mechanisms}; create it here"))
        });
        let unread = self.users.as_ref().err().map(|why| format!("users: they cannot be compared: {why}"));
        let rights = listed(self.rights.iter().filter(|it| !image.acls().contains(it))).map(|names| {
            format!("ACLs: only the source has {names}; `milena mirror update --acls` copies them")
        });
        users.chain(unread).chain(rights).map(|it| it + NEEDED).collect()
    }
}
