//! The ACLs that mirrors have copied. Each is stored as `ra/` and its message, so that no record grows with their number.

use bytes::Bytes;
use milena_levels::whole;
use milena_security::Acl;
use milena_state_machine::Changes;

use super::{Kind, Record, acl};
use crate::Image;
use crate::stored::{DecodeError, encoded, proto};

/// An entry follows the source of a mirror, or no longer does.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MirroredAclSet {
    pub mirror: String,
    /// The entry.
    pub acl: Acl,
    /// Whether the mirror removes it when the source does.
    pub is_copied: bool,
}

impl Kind for MirroredAclSet {
    type Message = proto::MirroredAclSet;

    fn to_message(&self) -> proto::MirroredAclSet {
        let acl = Some(acl::to_message(&self.acl));
        proto::MirroredAclSet { mirror: self.mirror.clone(), acl, is_copied: self.is_copied }
    }

    fn from_message(it: proto::MirroredAclSet) -> Result<Self, DecodeError> {
        let acl = acl::from_message(&it.acl.ok_or(DecodeError::Missing("access control entry"))?)?;
        Ok(Self { mirror: it.mirror, acl, is_copied: it.is_copied })
    }

    fn replay(&self, image: &mut Image, changes: &mut Changes) {
        let key =
            [b"ra/", &encoded(&proto::MirroredAclSet { is_copied: true, ..self.to_message() })[..]].concat();
        let entries = image.mirrors.acls.entry(self.mirror.clone()).or_default();
        if self.is_copied {
            entries.insert(self.acl.clone());
            changes.put(key, Bytes::new());
        } else {
            entries.remove(&self.acl);
            changes.remove(key);
        }
        if entries.is_empty() {
            image.mirrors.acls.remove(&self.mirror);
        }
    }
}

/// Makes ordinary entries of those of a deleted mirror.
pub(super) fn forget(image: &mut Image, mirror: &str, changes: &mut Changes) {
    for acl in image.mirrors.acls.get(mirror).cloned().unwrap_or_default() {
        MirroredAclSet { mirror: mirror.to_owned(), acl, is_copied: false }.replay(image, changes);
    }
}

pub(super) fn read(message: &[u8], _value: &Bytes) -> Result<Vec<Record>, DecodeError> {
    Ok(vec![MirroredAclSet::from_message(whole(message)?)?.into()])
}
