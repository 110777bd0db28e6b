//! Changes of the quotas of one entity, as a request asks for them.

use thiserror::Error;

use crate::{Entity, Limit, QuotaKind};

/// Why a request's change of quotas is refused: always INVALID_REQUEST.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum AlterationError {
    /// No type at all.
    #[error("Invalid empty client quota entity")]
    EmptyEntity,
    /// A type that no quota is for.
    #[error("Unhandled client quota entity type: {0}")]
    UnknownEntityType(String),
    #[error("Empty {0} not supported")]
    EmptyName(&'static str),
    /// An address together with a user or a client id.
    #[error("Invalid quota entity combination, IP entity should not be combined with User or ClientId")]
    IpWithOthers,
    /// An address that is none.
    #[error("{0} is not a valid IP or resolvable host.")]
    UnknownHost(String),
    /// One entity twice in a request.
    #[error("Ignoring duplicate entity {0}")]
    DuplicateEntity(Entity),
    /// One quota twice for an entity.
    #[error("Duplicate quota key {0} not updating quota for this entity {1}")]
    DuplicateKey(String, Entity),
    /// A quota that this entity cannot have.
    #[error("Invalid configuration key {0}")]
    UnknownKey(String),
    /// Zero or less.
    #[error("Quota {0} must be greater than 0")]
    TooSmall(&'static str),
    /// More than its type can hold.
    #[error("Proposed value for {0} is too large for {1}.")]
    TooLarge(&'static str, &'static str),
    /// A fraction where only whole numbers are possible.
    #[error("{0} cannot be a fractional value.")]
    Fraction(&'static str),
}

/// Changes of the quotas of one entity, which are made together.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Alteration {
    /// Whom the quotas are for.
    pub entity: Entity,
    /// The quotas that get a value, and those that are removed.
    pub changes: Vec<(QuotaKind, Option<Limit>)>,
}

impl Alteration {
    /// Of names and values as requests have them; a quota without a value is removed.
    ///
    /// # Errors
    /// If one of the changes is impossible.
    pub fn new<'a>(
        entity: Entity,
        asked: impl IntoIterator<Item = (&'a str, Option<f64>)>,
    ) -> Result<Self, AlterationError> {
        let (mut names, mut changes) = (Vec::new(), Vec::new());
        for (name, value) in asked {
            if names.contains(&name) {
                return Err(AlterationError::DuplicateKey(name.to_owned(), entity));
            }
            names.push(name);
            let kind = QuotaKind::from_name(name).filter(|kind| kind.is_for_ips() == entity.is_ip());
            match (kind, value) {
                (Some(kind), Some(value)) => changes.push((kind, Some(Limit::new(kind, value)?))),
                (Some(kind), None) => changes.push((kind, None)),
                // What does not exist need not be removed.
                (None, None) => {}
                (None, Some(_)) => return Err(AlterationError::UnknownKey(name.to_owned())),
            }
        }
        Ok(Self { entity, changes })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quotas_go_with_the_type_of_entity() {
        use QuotaKind::{ConnectionCreationRate, RequestPercentage};
        let user = Entity::new([("user", Some("u"))]).unwrap();
        let ip = Entity::new([("ip", None)]).unwrap();
        let limit = |kind, value| Some(Limit::new(kind, value).unwrap());
        for (entity, asked, want) in [
            (
                &user,
                vec![("request_percentage", Some(0.5))],
                Ok(vec![(RequestPercentage, limit(RequestPercentage, 0.5))]),
            ),
            (
                &user,
                vec![("request_percentage", None), ("nothing", None)],
                Ok(vec![(RequestPercentage, None)]),
            ),
            (
                &ip,
                vec![("connection_creation_rate", Some(7.0))],
                Ok(vec![(ConnectionCreationRate, limit(ConnectionCreationRate, 7.0))]),
            ),
            (
                &user,
                vec![("connection_creation_rate", Some(7.0))],
                Err("Invalid configuration key connection_creation_rate"),
            ),
            (
                &ip,
                vec![("producer_byte_rate", Some(7.0))],
                Err("Invalid configuration key producer_byte_rate"),
            ),
            (&user, vec![("nothing", Some(7.0))], Err("Invalid configuration key nothing")),
            (
                &user,
                vec![("producer_byte_rate", Some(7.5))],
                Err("producer_byte_rate cannot be a fractional value."),
            ),
            (
                &user,
                vec![("request_percentage", Some(1.0)), ("request_percentage", None)],
                Err("Duplicate quota key request_percentage not updating quota for this entity user=u"),
            ),
        ] {
            let read = Alteration::new(entity.clone(), asked.clone()).map(|it| it.changes);
            assert_eq!(read.map_err(|error| error.to_string()), want.map_err(str::to_owned), "{asked:?}");
        }
    }
}
