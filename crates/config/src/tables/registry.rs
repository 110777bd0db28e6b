//! The schema registry, and records over HTTP.

use crate::setting::{settings, words::*};

pub const LEVELS: &[&str] =
    &["NONE", "BACKWARD", "FORWARD", "FULL", "BACKWARD_TRANSITIVE", "FORWARD_TRANSITIVE", "FULL_TRANSITIVE"];

settings! { BrokerConfig part 11 REGISTRY:
    /// Address of the schema registry as `host:port`; empty closes it. Unset, it is port 8081 of `milena.api.host` if that
    /// is free; docs/upgrades.md names an exception for old clusters.
    registry_listener: "milena.registry.listener", MaybeText = null, Any, ReadOnly, Now;
    /// Whether an unused registry refuses changes while a topic `_schemas` exists. It always does if its listener is not
    /// set. `SCHEMA_REGISTRY_LISTENERS` makes this the default.
    registry_awaits_import: "milena.registry.awaits.import", Boolean = false, Any, ReadOnly, Now;
    /// Whether that port uses TLS, with the settings `listener.name.registry.ssl.*` or `ssl.*`. Unset, it has the
    /// protection and the key of the port for metrics.
    registry_security: "milena.registry.security", MaybeText = null, OneOfAnyCase(&["PLAINTEXT", "SSL"]), ReadOnly, Now;
    /// Origins of the web pages that may use the registry, or `*`.
    registry_origins: "milena.registry.origins", List = "", Any, ReadOnly, Now;
    /// The level of compatibility where no config names one.
    registry_compatibility: "milena.registry.compatibility", Text = "BACKWARD", OneOfAnyCase(LEVELS), ReadOnly, Now, Compared;
    /// Whether clients may change modes.
    registry_mode_mutability: "milena.registry.mode.mutability", Boolean = true, Any, ReadOnly, Now;
    /// Largest schema, with its metadata and rules.
    registry_max_schema_bytes: "milena.registry.max.schema.bytes", Int = 1_048_576, Between(1, 2_097_152), ReadOnly, Now;
    /// Limit of all versions and configs together. Every node has them in memory.
    registry_max_bytes: "milena.registry.max.bytes", Long = 268_435_456, AtLeast(0), ReadOnly, Now;
    /// Most versions of a subject.
    registry_max_versions: "milena.registry.max.versions", Int = 10_000, AtLeast(1), ReadOnly, Now;
    /// Address for records over HTTP, like `milena.registry.listener`. Its usual port is 8082.
    rest_listener: "milena.rest.listener", MaybeText = null, Any, ReadOnly, Now;
    /// Like `milena.registry.security`, with the settings `listener.name.rest.ssl.*`.
    rest_security: "milena.rest.security", MaybeText = null, OneOfAnyCase(&["PLAINTEXT", "SSL"]), ReadOnly, Now;
    /// Origins of the web pages that may read and write records, or `*`.
    rest_origins: "milena.rest.origins", List = "", Any, ReadOnly, Now;
    /// Address of that port in the `base_uri` of consumers, as `http://host:port`. Set it behind a load balancer; unset,
    /// it is the one that the request names.
    rest_advertised_url: "milena.rest.advertised.url", MaybeText = null, Any, ReadOnly, Now;
    /// Whose proxy version 2 follows where they differ: `confluent` or `karapace`.
    rest_dialect: "milena.rest.dialect", Text = "confluent", OneOf(&["confluent", "karapace"]), ReadOnly, Now;
    /// Most streams and consumers over HTTP at one broker.
    rest_max_readers: "milena.rest.max.readers", Int = 256, Between(0, 512), ReadOnly, Now;
    /// Host of these two ports while their listeners are not set. In the image it is `0.0.0.0`.
    api_host: "milena.api.host", Text = "127.0.0.1", Any, ReadOnly, Now;
    /// Further host names by which clients reach these two ports in a cluster without logins, or `*`.
    api_hosts: "milena.api.hosts", List = "", Any, ReadOnly, Now;
}
