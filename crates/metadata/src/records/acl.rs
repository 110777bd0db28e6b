//! Access control lists. Each entry is stored as `a/` and its message, so the key holds the whole entry.

use bytes::Bytes;
use milena_levels::whole;
use milena_security::{Acl, AclFields};
use milena_state_machine::Changes;

use super::{Kind, Record};
use crate::Image;
use crate::stored::{DecodeError, encoded, proto};

/// An entry was added.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AclAdded(pub Acl);

impl Kind for AclAdded {
    type Message = proto::Acl;

    fn to_message(&self) -> proto::Acl {
        to_message(&self.0)
    }

    fn from_message(message: proto::Acl) -> Result<Self, DecodeError> {
        from_message(&message).map(Self)
    }

    fn replay(&self, image: &mut Image, changes: &mut Changes) {
        image.acls.insert(self.0.clone());
        changes.put(key(&self.0), Bytes::new());
    }
}

/// An entry was removed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AclRemoved(pub Acl);

impl Kind for AclRemoved {
    type Message = proto::Acl;

    fn to_message(&self) -> proto::Acl {
        to_message(&self.0)
    }

    fn from_message(message: proto::Acl) -> Result<Self, DecodeError> {
        from_message(&message).map(Self)
    }

    fn replay(&self, image: &mut Image, changes: &mut Changes) {
        image.acls.remove(&self.0);
        changes.remove(key(&self.0));
    }
}

fn key(acl: &Acl) -> Vec<u8> {
    [b"a/", &encoded(&to_message(acl))[..]].concat()
}

pub(super) fn read(message: &[u8], _value: &Bytes) -> Result<Vec<Record>, DecodeError> {
    Ok(vec![AclAdded(from_message(&whole(message)?)?).into()])
}

pub(super) fn to_message(acl: &Acl) -> proto::Acl {
    let fields = acl.fields();
    proto::Acl {
        resource_type: fields.resource_type.into(),
        resource_name: fields.resource_name.to_owned(),
        pattern_type: fields.pattern_type.into(),
        principal: fields.principal.to_owned(),
        host: fields.host.to_owned(),
        operation: fields.operation.into(),
        permission_type: fields.permission_type.into(),
    }
}

pub(super) fn from_message(message: &proto::Acl) -> Result<Acl, DecodeError> {
    let code = |number: i32| i8::try_from(number).unwrap_or_default();
    let fields = AclFields {
        resource_type: code(message.resource_type),
        resource_name: &message.resource_name,
        pattern_type: code(message.pattern_type),
        principal: &message.principal,
        host: &message.host,
        operation: code(message.operation),
        permission_type: code(message.permission_type),
    };
    Acl::new(fields).map_err(|_| DecodeError::Missing("access control entry"))
}
