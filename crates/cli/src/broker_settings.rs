//! Reads the settings of a broker from the places that they can come from.

use std::path::{Path, PathBuf};

use milena_config::container;
use milena_config::load::{Loaded, Sources};
use milena_tool_common::outside::{self, WithVariables};

/// Where settings come from, beside the environment.
#[derive(Debug, Default, PartialEq, Eq, clap::Args)]
pub struct SettingsArgs {
    /// Properties file with Kafka's settings.
    #[arg(long, short, value_name = "FILE")]
    pub config: Option<PathBuf>,
    /// One setting; may be repeated.
    #[arg(long = "set", value_name = "KEY=VALUE")]
    pub set: Vec<String>,
    /// Directory for all data; created and formatted if it is not there.
    #[arg(long, value_name = "DIR")]
    pub data_dir: Option<String>,
    /// Port of localhost for Kafka's clients, in place of 9092; 0 is any free one.
    #[arg(long)]
    pub port: Option<u16>,
}

impl SettingsArgs {
    /// Whether there are any.
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// The settings of these sources and of the environment. The error is for people.
    pub fn load(self) -> Result<Loaded, String> {
        self.load_with(outside::variables().collect())
    }

    /// As [`Self::load`], with the variables of another process.
    pub fn load_with(self, environment: Vec<(String, String)>) -> Result<Loaded, String> {
        let mut sources = Sources {
            file: self.config.as_deref().map(read).transpose()?,
            environment,
            set: self.set,
            data_dir: self.data_dir,
            container: false,
            apache_volume: false,
        };
        if let Some(port) = self.port {
            // A listener without encryption and login must not replace the configured ones.
            let without = load(sources.clone())?.broker;
            if let Some(name) =
                ["listeners", "advertised.listeners"].into_iter().find(|it| without.is_set(it))
            {
                return Err(format!("--port and the setting {name} both name a port; write it into {name}"));
            }
            sources.set.push(format!("listeners=PLAINTEXT://localhost:{port}"));
        }
        load(sources)
    }
}

/// The settings of a container's broker: from the mounted file, if there is one, and these variables.
pub fn of_container(environment: Vec<(String, String)>) -> Result<Loaded, String> {
    let mounted = container::MOUNTED_FILES.iter().map(Path::new).find(|file| file.exists());
    let file = mounted.map(read).transpose()?;
    let apache_volume = Path::new(container::APACHE_DATA_DIR).is_dir();
    load(Sources { file, environment, container: true, apache_volume, ..Sources::default() })
}

fn load(sources: Sources) -> Result<Loaded, String> {
    let outside = WithVariables(sources.environment.clone());
    sources.load_with(&outside).map_err(|error| error.to_string())
}

/// Name and text of a properties file.
fn read(path: &Path) -> Result<(String, String), String> {
    let text = outside::read_settings(path)
        .map_err(|error| format!("cannot read the configuration {}: {error}", path.display()))?;
    Ok((path.display().to_string(), text))
}
