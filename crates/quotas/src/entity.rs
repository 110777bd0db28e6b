//! Whom a quota is for.

use std::fmt;
use std::sync::Arc;

use crate::AlterationError;

/// What an entity is named by.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum EntityType {
    /// The name of a principal.
    User,
    /// What a client calls itself.
    ClientId,
    /// The address that a client connects from.
    Ip,
}

impl EntityType {
    /// All types. The position of a type is its number.
    pub const ALL: [Self; 3] = [Self::User, Self::ClientId, Self::Ip];

    /// Name in requests.
    pub fn name(self) -> &'static str {
        match self {
            Self::User => "user",
            Self::ClientId => "client-id",
            Self::Ip => "ip",
        }
    }

    pub fn from_name(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|kind| kind.name() == name)
    }
}

/// One user, client id or address; or all that have no quota of their own.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Name {
    /// Each that has no quota of its own.
    Default,
    /// The one of this name.
    Of(Arc<str>),
}

impl Name {
    /// As requests have it: the default has no name.
    pub fn new(name: Option<&str>) -> Self {
        name.map_or(Self::Default, |name| Self::Of(name.into()))
    }

    /// The name; none for the default.
    pub fn get(&self) -> Option<&str> {
        match self {
            Self::Default => None,
            Self::Of(name) => Some(name),
        }
    }
}

/// Whom a quota is for: a user, a client id, a client id of a user, or an address.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Entity([Option<Name>; EntityType::ALL.len()]);

impl Entity {
    /// Of types and names as requests have them.
    ///
    /// # Errors
    /// If no quota can be for it.
    pub fn new<'a>(
        parts: impl IntoIterator<Item = (&'a str, Option<&'a str>)>,
    ) -> Result<Self, AlterationError> {
        let mut entity = [const { None }; EntityType::ALL.len()];
        for (kind, name) in parts {
            let of_type = EntityType::from_name(kind)
                .ok_or_else(|| AlterationError::UnknownEntityType(kind.to_owned()))?;
            if name == Some("") {
                return Err(AlterationError::EmptyName(of_type.name()));
            }
            entity[of_type as usize] = Some(Name::new(name));
        }
        match &entity {
            [None, None, None] => Err(AlterationError::EmptyEntity),
            [None, None, Some(_)] | [_, _, None] => Ok(Self(entity)),
            [_, _, Some(_)] => Err(AlterationError::IpWithOthers),
        }
    }

    /// Of a user, a client id or both.
    pub(crate) fn of_client(user: Option<Name>, client_id: Option<Name>) -> Self {
        Self([user, client_id, None])
    }

    /// Of an address.
    pub fn of_ip(ip: Name) -> Self {
        Self([None, None, Some(ip)])
    }

    /// The name of this type; `None` if the entity has no such part.
    pub fn part(&self, of_type: EntityType) -> Option<&Name> {
        self.0[of_type as usize].as_ref()
    }

    pub fn parts(&self) -> impl Iterator<Item = (EntityType, &Name)> {
        EntityType::ALL.into_iter().filter_map(|of_type| Some((of_type, self.part(of_type)?)))
    }

    /// Whether it is an address.
    pub fn is_ip(&self) -> bool {
        self.part(EntityType::Ip).is_some()
    }
}

impl fmt::Display for Entity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (at, (of_type, name)) in self.parts().enumerate() {
            let separator = if at == 0 { "" } else { ", " };
            match name.get() {
                Some(name) => write!(f, "{separator}{}={name}", of_type.name())?,
                None => write!(f, "{separator}default {}", of_type.name())?,
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entities_are_users_client_ids_both_or_addresses() {
        use AlterationError::*;
        let (user, client_id, ip) = (("user", Some("u")), ("client-id", None), ("ip", Some("::1")));
        for (parts, want) in [
            (vec![user], Ok("user=u")),
            (vec![client_id], Ok("default client-id")),
            (vec![client_id, user], Ok("user=u, default client-id")),
            (vec![ip], Ok("ip=::1")),
            (vec![], Err(EmptyEntity)),
            (vec![user, ip], Err(IpWithOthers)),
            (vec![("user", Some(""))], Err(EmptyName("user"))),
            (vec![("group", Some("g"))], Err(UnknownEntityType("group".to_owned()))),
        ] {
            let read = Entity::new(parts.clone()).map(|entity| entity.to_string());
            assert_eq!(read, want.map(str::to_owned), "{parts:?}");
        }
    }
}
