//! All groups by their ids, in a map whose copies share all that they do not change.

use std::ops::Bound;
use std::sync::Arc;

use imbl::OrdMap;

use crate::groups::StoredGroup;

/// A clone takes constant time. The first change of a group after it copies that group.
#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) struct GroupTable(OrdMap<Arc<str>, Arc<StoredGroup>>);

impl GroupTable {
    pub fn len(&self) -> usize {
        self.0.len()
    }

    pub fn contains_key(&self, id: &str) -> bool {
        self.0.contains_key(id)
    }

    pub fn get(&self, id: &str) -> Option<&StoredGroup> {
        self.0.get(id).map(Arc::as_ref)
    }

    pub fn get_mut(&mut self, id: &str) -> Option<&mut StoredGroup> {
        self.0.get_mut(id).map(Arc::make_mut)
    }

    /// The group; a new one is classic and empty.
    pub fn get_or_create(&mut self, id: &str) -> &mut StoredGroup {
        if !self.contains_key(id) {
            self.0.insert(id.into(), Arc::default());
        }
        self.get_mut(id).expect("inserted above")
    }

    pub fn remove(&mut self, id: &str) -> Option<StoredGroup> {
        self.0.remove(id).map(Arc::unwrap_or_clone)
    }

    /// In the order of the ids.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &StoredGroup)> {
        self.0.iter().map(|(id, group)| (&**id, &**group))
    }

    /// As [`Self::iter`], for the ids after `after`.
    pub fn after<'a>(
        &'a self,
        after: Option<&str>,
    ) -> impl Iterator<Item = (&'a str, &'a StoredGroup)> + use<'a> {
        let from = after.map_or(Bound::Unbounded, |id| Bound::Excluded(Arc::<str>::from(id)));
        self.0.range::<_, Arc<str>>((from, Bound::Unbounded)).map(|(id, group)| (&**id, &**group))
    }

    pub fn values(&self) -> impl Iterator<Item = &StoredGroup> {
        self.0.values().map(Arc::as_ref)
    }

    /// Changes the groups that `selects`, in the order of their ids.
    pub fn change_all(
        &mut self,
        selects: impl Fn(&StoredGroup) -> bool,
        mut change: impl FnMut(&str, &mut StoredGroup),
    ) {
        let selected = self.0.iter().filter(|(_, group)| selects(group)).map(|(id, _)| Arc::clone(id));
        for id in Vec::from_iter(selected) {
            change(&id, self.get_mut(&id).expect("selected above"));
        }
    }
}
