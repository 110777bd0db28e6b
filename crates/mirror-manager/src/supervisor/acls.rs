//! Copies the source's ACLs, and names the rights that only this cluster gives.

use milena_metadata::decide::mirrors::acls::{concerned, follow_acls};
use milena_metadata::mirror::Mirror;
use milena_reports::words::listed;
use milena_security::{Permission, ResourceType};

use super::Supervisor;
use crate::error::MirrorError;
use crate::source::Source;

impl Supervisor<'_> {
    /// A failure stays in the report until the next copy succeeds.
    pub(super) async fn copy_acls(&mut self, source: &Source, mirror: &Mirror) -> Result<(), MirrorError> {
        let read = source.acls().await;
        if let Err(why) = &read
            && self.manager.image().acls().is_empty()
        {
            self.observe(|it| it.supervision.acls_error = Some(why.to_string()));
        }
        let entries = read?.complete();
        let copied = match &entries {
            Ok(entries) => {
                let image = self.manager.image();
                if !entries.iter().all(|acl| image.acls().contains(acl)) {
                    self.observe(|it| {
                        _ = it.supervision.acls_error.get_or_insert("some are still being copied".to_owned())
                    });
                }
                self.manager.change_all(|image| follow_acls(image, &mirror.name, entries)).await
            }
            Err(why) => Err(why.clone()),
        };
        // The source may have added the entry since the mirror was checked.
        let void = self.manager.access.as_ref().and_then(|it| it.void_denial(entries.iter().flatten()));
        let void = void.map(|(group, why)| format!("an ACL denies {group}, but {why}"));
        self.observe(|it| {
            it.supervision.acls_error = copied.as_ref().err().map(ToString::to_string).or(void)
        });
        self.acls_left_out = match copied.and(entries) {
            Err(why) => Some(format!("ACLs: {why}")),
            Ok(entries) => {
                let topics =
                    source.layout(None).await?.0.into_keys().filter(|it| mirror.copies_topic(it)).collect();
                let image = self.manager.image();
                // Each cluster has its own operators.
                let own = concerned(&image, mirror, &topics).filter(|acl| {
                    acl.permission == Permission::Allow
                        && acl.resource.kind != ResourceType::Cluster
                        && !entries.contains(acl)
                });
                listed(own.map(ToString::to_string)).map(|names| format!("the removal of ACLs that only this cluster has; remove those that were revoked: {names}"))
            }
        };
        Ok(())
    }
}
