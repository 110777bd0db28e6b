//! The quotas of the cluster, and which of them holds for a client.

use std::sync::Arc;

use imbl::OrdMap;

use crate::{Entity, EntityType, Limit, Name, QuotaKind};

/// Bytes of a name that count: clients choose their ids themselves, and the broker keeps those of the last seconds.
const NAME_LENGTH: usize = 255;

/// All quotas. A clone shares everything with its origin until one of them changes.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Quotas {
    limits: OrdMap<(Entity, QuotaKind), Limit>,
    /// How many quotas there are of each kind.
    counts: [usize; QuotaKind::ALL.len()],
}

/// The quota that holds for a client.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Held {
    pub limit: Limit,
    /// Whom it was set for.
    pub entity: Entity,
    /// The clients that share it, for example all clients of a user. A default applies to each separately.
    pub share: Entity,
}

impl Quotas {
    /// Whether there is any quota of this kind.
    pub fn has(&self, kind: QuotaKind) -> bool {
        self.counts[kind as usize] > 0
    }

    /// The value that was set for an entity.
    pub fn get(&self, entity: &Entity, kind: QuotaKind) -> Option<Limit> {
        self.limits.get(&(entity.clone(), kind)).copied()
    }

    /// Sets or removes a quota.
    pub fn set(&mut self, entity: Entity, kind: QuotaKind, limit: Option<Limit>) {
        let count = &mut self.counts[kind as usize];
        match limit {
            Some(limit) => *count += usize::from(self.limits.insert((entity, kind), limit).is_none()),
            None => *count -= usize::from(self.limits.remove(&(entity, kind)).is_some()),
        }
    }

    /// All quotas, those of one entity behind each other. Addresses come first.
    pub fn iter(&self) -> impl Iterator<Item = (&Entity, QuotaKind, Limit)> {
        self.limits.iter().map(|((entity, kind), limit)| (entity, *kind, *limit))
    }

    /// The addresses with a quota, and the default for all others.
    pub fn ips(&self) -> impl Iterator<Item = (&Name, Limit)> {
        self.iter().map_while(|(entity, _, limit)| Some((entity.part(EntityType::Ip)?, limit)))
    }

    /// The quota of this kind that holds for a client: the one of its user and client id, or else the first of the more
    /// general ones, in Apache Kafka's order.
    pub fn of_client(&self, kind: QuotaKind, user: &str, client_id: &str) -> Option<Held> {
        if !self.has(kind) {
            return None;
        }
        let name = |name: &str| Some(Name::Of(Arc::from(&name[..name.floor_char_boundary(NAME_LENGTH)])));
        let (user, client_id, default) = (name(user), name(client_id), Some(Name::Default));
        let order = [
            (&user, &client_id),
            (&user, &default),
            (&user, &None),
            (&default, &client_id),
            (&default, &default),
            (&default, &None),
            (&None, &client_id),
            (&None, &default),
        ];
        order.into_iter().find_map(|(of_user, of_client_id)| {
            let entity = Entity::of_client(of_user.clone(), of_client_id.clone());
            let limit = self.get(&entity, kind)?;
            let share = Entity::of_client(
                of_user.as_ref().and(user.clone()),
                of_client_id.as_ref().and(client_id.clone()),
            );
            Some(Held { limit, entity, share })
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const KIND: QuotaKind = QuotaKind::ProducerByteRate;

    fn entity(user: Option<Option<&str>>, client_id: Option<Option<&str>>) -> Entity {
        Entity::of_client(user.map(Name::new), client_id.map(Name::new))
    }

    #[test]
    fn most_specific_quota_holds_and_says_who_shares_it() {
        let (u, c, default) = (Some(Some("u")), Some(Some("c")), Some(None));
        // Each is removed once it was found, so that the next one holds.
        let order = [
            (entity(u, c), entity(u, c)),
            (entity(u, default), entity(u, c)),
            (entity(u, None), entity(u, None)),
            (entity(default, c), entity(u, c)),
            (entity(default, default), entity(u, c)),
            (entity(default, None), entity(u, None)),
            (entity(None, c), entity(None, c)),
            (entity(None, default), entity(None, c)),
        ];
        let mut quotas = Quotas::default();
        let limit = |value: usize| Limit::new(KIND, value as f64 + 1.0).unwrap();
        for (at, (entity, _)) in order.iter().enumerate() {
            quotas.set(entity.clone(), KIND, Some(limit(at)));
        }
        for (at, (entity, share)) in order.into_iter().enumerate() {
            let held = Held { limit: limit(at), entity: entity.clone(), share };
            assert_eq!(quotas.of_client(KIND, "u", "c"), Some(held));
            assert_eq!(quotas.of_client(QuotaKind::ConsumerByteRate, "u", "c"), None, "of another kind");
            quotas.set(entity, KIND, None);
        }
        assert_eq!(quotas, Quotas::default());
    }

    #[test]
    fn quotas_of_others_do_not_hold() {
        let mut quotas = Quotas::default();
        let limit = Limit::new(KIND, 1.0).ok();
        for entity in [entity(Some(Some("other")), None), entity(None, Some(Some("other")))] {
            quotas.set(entity, KIND, limit);
        }
        assert_eq!(quotas.of_client(KIND, "u", "c"), None);
    }

    #[test]
    fn addresses_are_listed_by_themselves() {
        let mut quotas = Quotas::default();
        let kind = QuotaKind::ConnectionCreationRate;
        let limit = Limit::new(kind, 1.0).unwrap();
        quotas.set(entity(Some(None), None), KIND, Limit::new(KIND, 1.0).ok());
        for ip in [Name::new(Some("::1")), Name::Default] {
            quotas.set(Entity::of_ip(ip), kind, Some(limit));
        }
        let want = [(&Name::Default, limit), (&Name::new(Some("::1")), limit)];
        assert_eq!(quotas.ips().collect::<Vec<_>>(), want);
    }
}
