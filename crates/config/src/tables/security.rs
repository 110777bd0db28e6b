//! Authentication and authorization.
//!
//! The scopes are Kafka's, but only a listener's key store changes at run time. A change of the other settings is
//! refused: clients could install a truststore or a password of their own, and so get access to a listener or act as a
//! node. The value in force is accepted, because scripts set it to have renewed files read.

use crate::Effect;
use crate::setting::{settings, words::*};

const NOT_JAVA: Effect = Accepted("TLS is not Java's");
const BY_CONTENT: Effect = Accepted("the first bytes of a file tell its format");

settings! { BrokerConfig part 6 SECURITY:
    /// SASL mechanisms offered to clients.
    sasl_enabled_mechanisms: "sasl.enabled.mechanisms", List = "GSSAPI", Any, PerBroker, Now;
    /// SASL mechanism between Kafka's brokers. Without `milena.peer.secret`, nodes recognise each other by the login in its
    /// JAAS text.
    sasl_mechanism_inter_broker_protocol: "sasl.mechanism.inter.broker.protocol", Text = "GSSAPI", Any, PerBroker, Now;
    /// As `sasl.mechanism.inter.broker.protocol`, for the listener of the controllers.
    sasl_mechanism_controller_protocol: "sasl.mechanism.controller.protocol", Text = "GSSAPI", Any, ReadOnly, Now;
    /// Credentials in JAAS form; usually with a listener's and a mechanism's prefix.
    sasl_jaas_config: "sasl.jaas.config", Password = null, Any, PerBroker, Now;
    /// Largest SASL token accepted.
    sasl_server_max_receive_size: "sasl.server.max.receive.size", Int = 524_288, AtLeast(1), ReadOnly, Now;
    /// Time after which a SASL client must authenticate again; 0 for never.
    connections_max_reauth_ms: "connections.max.reauth.ms", Long = 0, Any, ReadOnly, Now;
    /// Whether TLS clients show a certificate. Its subject is the name of the client. A listener with `SASL_SSL`
    /// obeys only its own setting, `listener.name.<listener>.ssl.client.auth`.
    ssl_client_auth: "ssl.client.auth", Text = "none", OneOfAnyCase(&["required", "requested", "none"]), PerBroker, Now;
    /// File with the broker's key and certificates, as PEM, PKCS12 or JKS. It is read again when it changes, at most ten seconds
    /// later. Each `ssl.` setting can be made for one listener: `listener.name.outside.ssl.keystore.location`. Only a
    /// listener's key store can be altered at run time; other changes of TLS and SASL need a restart.
    ssl_keystore_location: "ssl.keystore.location", MaybeText = null, Any, PerBroker, Now;
    /// Password of the file with the broker's key.
    ssl_keystore_password: "ssl.keystore.password", Password = null, Any, PerBroker, Now;
    /// Format of the file with the broker's key.
    ssl_keystore_type: "ssl.keystore.type", Text = "JKS", Any, PerBroker, BY_CONTENT;
    /// The broker's key in PEM form, instead of a file; line ends may be written as `\n`.
    ssl_keystore_key: "ssl.keystore.key", Password = null, Any, PerBroker, Now;
    /// The broker's certificates in PEM form.
    ssl_keystore_certificate_chain: "ssl.keystore.certificate.chain", Password = null, Any, PerBroker, Now;
    /// Password of an encrypted key in PEM form or in a JKS file.
    ssl_key_password: "ssl.key.password", Password = null, Any, PerBroker, Now;
    /// File with the certificates that are trusted, as PEM, PKCS12 or JKS: authorities, or those of single clients. It is read
    /// again when it changes.
    ssl_truststore_location: "ssl.truststore.location", MaybeText = null, Any, PerBroker, Now;
    /// Password of the file with trusted certificates.
    ssl_truststore_password: "ssl.truststore.password", Password = null, Any, PerBroker, Now;
    /// Format of the file with trusted certificates.
    ssl_truststore_type: "ssl.truststore.type", Text = "JKS", Any, PerBroker, BY_CONTENT;
    /// Trusted certificates in PEM form, instead of a file.
    ssl_truststore_certificates: "ssl.truststore.certificates", Password = null, Any, PerBroker, Now;
    /// TLS versions that are offered.
    ssl_enabled_protocols: "ssl.enabled.protocols", List = "TLSv1.2,TLSv1.3", Any, PerBroker, Now;
    /// TLS version that is preferred.
    ssl_protocol: "ssl.protocol", Text = "TLSv1.3", Any, PerBroker, Accepted("the newest version that both ends support is used");
    /// Cipher suites offered; unset for all good ones.
    ssl_cipher_suites: "ssl.cipher.suites", List = "", Any, PerBroker, Now;
    /// Whether the certificates of other nodes must contain their host names: `https`, or nothing for no.
    ssl_endpoint_identification_algorithm: "ssl.endpoint.identification.algorithm", Text = "https", Any, PerBroker, Now;
    /// How a certificate's subject becomes a principal.
    ssl_principal_mapping_rules: "ssl.principal.mapping.rules", Text = "DEFAULT", Any, ReadOnly, Now;
    /// Class that makes principals.
    principal_builder_class: "principal.builder.class", Class =
        "org.apache.kafka.common.security.authenticator.DefaultKafkaPrincipalBuilder", Any, PerBroker,
        Accepted("no Java classes are loaded");
    /// Authorizer; `org.apache.kafka.metadata.authorizer.StandardAuthorizer` or none.
    authorizer_class_name: "authorizer.class.name", Text = "", Any, ReadOnly, Now, Compared;
    /// Principals that may do everything, separated by semicolons.
    super_users: "super.users", Text = "", Any, ReadOnly, Now, Compared;
    /// Allow access to a resource for which no ACL exists.
    allow_everyone_if_no_acl_found: "allow.everyone.if.no.acl.found", Boolean = false, Any, ReadOnly, Now, Compared;
    /// Secret that delegation tokens are signed with.
    delegation_token_secret_key: "delegation.token.secret.key", Password = null, Any, ReadOnly, Now;
    /// Longest life of a delegation token.
    delegation_token_max_lifetime_ms: "delegation.token.max.lifetime.ms", Long = 604_800_000, AtLeast(1), ReadOnly, Now;
    /// Life of a delegation token until it must be renewed.
    delegation_token_expiry_time_ms: "delegation.token.expiry.time.ms", Long = 86_400_000, AtLeast(1), ReadOnly, Now;
    /// How often expired delegation tokens are removed.
    delegation_token_expiry_check_interval_ms: "delegation.token.expiry.check.interval.ms", Long = 3_600_000, AtLeast(1), ReadOnly, Now;
    /// Classes that add Java security providers.
    security_providers: "security.providers", MaybeText = null, Any, ReadOnly, Accepted("no Java classes are loaded");
    /// Let a renewed certificate have another subject.
    ssl_allow_dn_changes: "ssl.allow.dn.changes", Boolean = false, Any, ReadOnly, Now;
    /// Let a renewed certificate have other alternative names.
    ssl_allow_san_changes: "ssl.allow.san.changes", Boolean = false, Any, ReadOnly, Now;
    /// Class that makes TLS engines.
    ssl_engine_factory_class: "ssl.engine.factory.class", Class = null, Any, PerBroker, Accepted("no Java classes are loaded");
    /// Java's algorithm for the broker's keys.
    ssl_keymanager_algorithm: "ssl.keymanager.algorithm", Text = "SunX509", Any, PerBroker, NOT_JAVA;
    /// Java's algorithm for trusted certificates.
    ssl_trustmanager_algorithm: "ssl.trustmanager.algorithm", Text = "PKIX", Any, PerBroker, NOT_JAVA;
    /// Name of Java's TLS provider.
    ssl_provider: "ssl.provider", MaybeText = null, Any, PerBroker, NOT_JAVA;
    /// Name of Java's random source for TLS.
    ssl_secure_random_implementation: "ssl.secure.random.implementation", MaybeText = null, Any, PerBroker, NOT_JAVA;
}
