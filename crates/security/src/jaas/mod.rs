//! JAAS text: where Java programs, and so Kafka's settings, name the users and passwords of logins.
//!
//! Existing files and settings must work unchanged, so the parser accepts a superset of Java's syntax. Nothing in an
//! error repeats a value: it may be a part of a password.

mod logins;
mod placeholders;
mod text;

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use thiserror::Error;

pub use logins::{BrokerLogins, ModuleKind, UnknownModule};
pub use placeholders::Placeholder;

use crate::{Mechanism, Secret};
use text::Text;

/// Why a JAAS text cannot be read.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[error("JAAS text, line {line}, column {column}: {fault}")]
pub struct JaasError {
    /// Line of the fault, from 1.
    pub line: usize,
    /// Column of the fault in characters, from 1.
    pub column: usize,
    /// What is wrong.
    pub fault: JaasFault,
}

/// What is wrong with a JAAS text.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum JaasFault {
    #[error("no login module is named")]
    Empty,
    #[error("a second login module begins here, but a setting holds only one")]
    SecondModule,
    #[error("a section begins here, but a setting holds a login module without name and braces")]
    Section,
    #[error("a section such as `KafkaServer {{` must come first in a file")]
    NoSection,
    #[error("the section {0} must end with `}};`")]
    SectionEnd(String),
    #[error("`required` must follow the class of a login module")]
    Flag,
    #[error("`;` is missing at the end of the login module {0}")]
    Semicolon(String),
    #[error("an option must have the form key=\"value\"")]
    Option,
    #[error("a quotation mark is not closed on its line")]
    Quote,
    #[error("a comment is not closed")]
    Comment,
    #[error("the text is neither UTF-8 nor UTF-16 with a byte order mark; save it as UTF-8")]
    Encoding,
}

/// A login module: a Java class that is never loaded, and its options.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct JaasModule {
    /// Full name of the class.
    pub class: String,
    /// All options; their values may be secrets.
    pub options: BTreeMap<String, Secret>,
}

impl JaasModule {
    /// Reads the form in settings such as `sasl.jaas.config`: one module without section.
    pub fn from_setting(text: &str) -> Result<Self, JaasError> {
        let mut text = Text::new(text);
        if text.at_end()? {
            return Err(text.error(JaasFault::Empty));
        }
        let module = Self::parse(&mut text)?;
        if text.at_end()? { Ok(module) } else { Err(text.error(JaasFault::SecondModule)) }
    }

    fn parse(text: &mut Text<'_>) -> Result<Self, JaasError> {
        let class = text.word("{};=")?;
        if text.next_is('{')? {
            return Err(text.error(JaasFault::Section));
        }
        let flag = text.word("{};=")?.to_ascii_lowercase();
        if !["required", "requisite", "sufficient", "optional"].contains(&&*flag) {
            return Err(text.error(JaasFault::Flag));
        }
        let mut options = BTreeMap::new();
        while !text.take(';')? {
            let name = || class.rsplit('.').next().unwrap_or_default().to_owned();
            if text.at_end()? || text.next_is('}')? {
                return Err(text.error(JaasFault::Semicolon(name())));
            }
            let here = text.clone();
            let key = text.word("{};=")?;
            if !text.take('=')? {
                // The class of the next module is where an option should be.
                let is_class = key.contains('.');
                let fault = if is_class { JaasFault::Semicolon(name()) } else { JaasFault::Option };
                return Err(here.error(fault));
            }
            if text.at_end()? || text.next_is(';')? {
                return Err(text.error(JaasFault::Option));
            }
            options.insert(key, text.word(";")?.into());
        }
        Ok(Self { class, options })
    }
}

/// A JAAS file: sections with login modules.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct JaasFile(BTreeMap<String, Vec<JaasModule>>);

impl JaasFile {
    /// Reads a file. Values are as they are written: see [`JaasModule::expanded`].
    pub fn parse(text: &str) -> Result<Self, JaasError> {
        let mut text = Text::of_file(text);
        let mut sections = BTreeMap::new();
        while !text.at_end()? {
            let name = text.word("{};=")?;
            if !text.take('{')? {
                return Err(text.error(JaasFault::NoSection));
            }
            let mut modules = Vec::new();
            while !text.take('}')? {
                if text.at_end()? {
                    return Err(text.error(JaasFault::SectionEnd(name)));
                }
                modules.push(JaasModule::parse(&mut text)?);
            }
            if !text.take(';')? {
                return Err(text.error(JaasFault::SectionEnd(name)));
            }
            sections.insert(name, modules);
        }
        Ok(Self(sections))
    }

    pub fn section(&self, name: &str) -> Option<&[JaasModule]> {
        self.0.get(name).map(Vec::as_slice)
    }

    /// The modules for a broker's listener: of its own section if there is one, else of `KafkaServer`.
    pub fn for_listener(&self, listener: &str) -> Option<&[JaasModule]> {
        let own = format!("{}.KafkaServer", listener.to_lowercase());
        self.section(&own).or_else(|| self.section("KafkaServer"))
    }

    /// The module with a client's login: the first of the section `KafkaClient` that can serve the mechanism, else its
    /// first.
    pub fn for_client(&self, mechanism: Mechanism) -> Option<&JaasModule> {
        let modules = self.section("KafkaClient")?;
        let fits = |module: &&JaasModule| match module.kind() {
            Some(ModuleKind::Plain | ModuleKind::Scram) => mechanism != Mechanism::OAuthBearer,
            Some(ModuleKind::OAuthBearer) => mechanism == Mechanism::OAuthBearer,
            Some(ModuleKind::Kerberos) | None => false,
        };
        modules.iter().find(fits).or(modules.first())
    }
}
