//! Changes of the access control lists.

use milena_security::{Acl, AclFilter};

use super::Decision;
use crate::Image;
use crate::records::{AclAdded, AclRemoved};

/// Adds entries. Adding an existing entry succeeds and changes nothing.
pub fn create(image: &Image, entries: &[Acl]) -> Decision<()> {
    let new = entries.iter().filter(|entry| !image.acls().contains(entry));
    Decision { records: new.map(|entry| AclAdded(entry.clone()).into()).collect(), answer: () }
}

/// Removes the entries that match any filter. Returns the matches of each filter.
pub fn delete(image: &Image, filters: &[AclFilter]) -> Decision<Vec<Vec<Acl>>> {
    let find = |filter| image.acls().find(filter).into_iter().cloned().collect::<Vec<_>>();
    let answer: Vec<_> = filters.iter().map(find).collect();
    let mut to_delete: Vec<&Acl> = answer.iter().flatten().collect();
    to_delete.sort_unstable();
    to_delete.dedup();
    Decision {
        records: to_delete.into_iter().map(|entry| AclRemoved(entry.clone()).into()).collect(),
        answer,
    }
}
