//! `${name}` in the options of a login module. A placeholder is public, so it must never become a password.

use super::JaasModule;

/// An option whose placeholder has no value. It holds only the option's name, because the rest may be part of a
/// password.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Placeholder {
    /// In a JAAS file.
    #[error(
        "{0} refers to a system property that is not set, empty or not UTF-8: for ${{NAME}}, add -DNAME=VALUE to KAFKA_OPTS"
    )]
    NotSet(String),
    #[error(
        "{0} is a placeholder that nothing has replaced, and is not accepted as a password; a setting refers to a \
         secret by config.providers"
    )]
    Password(String),
}

impl JaasModule {
    /// The module of a JAAS file as Java reads it. `expand` puts the system properties into a value, and returns nothing
    /// if one is not set. Java does not do this in settings.
    pub fn expanded(&self, expand: impl Fn(&str) -> Option<String>) -> Result<Self, Placeholder> {
        let mut module = self.clone();
        for (option, value) in &mut module.options {
            let text = std::str::from_utf8(value.expose()).ok();
            let Some(text) = text.filter(|it| it.contains("${")) else { continue };
            let expanded = expand(text).filter(|it| !it.is_empty());
            *value = expanded.ok_or_else(|| Placeholder::NotSet(option.clone()))?.into();
        }
        Ok(module)
    }

    /// Checks that no password of a broker's module has the form `${...}`.
    pub fn check_passwords(&self) -> Result<(), Placeholder> {
        for (option, value) in &self.options {
            let is_password = option == "password" || option.starts_with("user_");
            if is_password && value.expose().starts_with(b"${") && value.expose().ends_with(b"}") {
                return Err(Placeholder::Password(option.clone()));
            }
        }
        Ok(())
    }
}
