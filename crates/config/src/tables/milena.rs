//! Settings that Kafka does not have.

use crate::setting::{settings, words::*};

settings! { BrokerConfig part 9 MILENA:
    /// Bytes of requests of all connections that may be in memory at once. Connections beyond it are not read from
    /// until others have been answered. Unless it is set, no more than an eighth of what machine and container allow.
    request_memory_bytes: "milena.request.memory.bytes", Long = 268_435_456, AtLeast(1_048_576), ReadOnly, Now;
    /// Bytes of requests of one connection that may be in memory at once; a single larger request is still served.
    connection_memory_bytes: "milena.connection.memory.bytes", Long = 33_554_432, AtLeast(65_536), ReadOnly, Now;
    /// Bytes of answers of all connections that may be in memory at once. A fetch gets a share of what is left. Without one
    /// it waits, unless its client is at the end of the log. Unless it is set, no more than an eighth of what machine and
    /// container allow.
    answer_memory_bytes: "milena.answer.memory.bytes", Long = 268_435_456, AtLeast(1_048_576), ReadOnly, Now;
    /// Partitions of all fetch sessions together; each takes about 250 bytes. Further fetches do without a session.
    fetch_session_partitions: "milena.fetch.session.partitions", Int = 500_000, AtLeast(0), ReadOnly, Now;
    /// Bytes of the newest batches of all partitions that stay in memory until followers and consumers have read them.
    /// Unless it is set, no more than an eighth of what machine and container allow.
    tail_cache_bytes: "milena.tail.cache.bytes", Long = 33_554_432, AtLeast(0), ReadOnly, Now;
    /// Whether a node of a cluster serves requests on one thread while its load is light, which saves CPU time. With
    /// `false` it always uses one thread for each core.
    scheduler_enable: "milena.scheduler.enable", Boolean = true, Any, ReadOnly, Now;
    /// Files kept open over all partitions, within a quarter of the process's limit; others are opened on demand.
    open_files: "milena.open.files", Int = 1024, AtLeast(16), ReadOnly, Now;
    /// Bytes that are kept free on the data volume, a sixteenth of it at most: producers are refused with
    /// KAFKA_STORAGE_ERROR when less is left, slowed at twice that, and the log warns at four times. 0 lets them write
    /// until the disk is full.
    disk_reserve_bytes: "milena.disk.reserve.bytes", Long = 134_217_728, AtLeast(0), ReadOnly, Now;
    /// Size of a file in the data directory that is deleted when the disk is full, so that metadata, retention and
    /// DeleteRecords have room; a sixteenth of the volume at most. It is made again when there is room. 0 for none.
    disk_ballast_bytes: "milena.disk.ballast.bytes", Long = 67_108_864, AtLeast(0), ReadOnly, Now;
    /// How long a deleted topic, a deleted group and a reset of offsets can be undone. With 0 they are final at once.
    undo_ms: "milena.undo.ms", Long = 86_400_000, AtLeast(0), ClusterWide, Now, Shared;
    /// Most deleted topics that are kept, with ten times as many partitions in all. The oldest are erased first.
    undo_max_topics: "milena.undo.max.topics", Int = 1_000, AtLeast(1), ClusterWide, Now, Shared;
    /// Longest time for which a node keeps serving after SIGTERM, while a quorum or the `min.insync.replicas` of a
    /// partition needs it. A second signal ends the wait. 0: the node stops at once.
    stop_wait_ms: "milena.stop.wait.ms", Long = 0, AtLeast(0), ReadOnly, Now;
    /// Time after an orderly stop before which a restarted broker stays fenced, unless a partition needs it. Set 35000
    /// where a restart changes the IP address: Java's clients cache the old one for 30 s.
    restart_delay_ms: "milena.restart.delay.ms", Long = 0, AtLeast(0), ReadOnly, Now;
    /// Longest that the disk may finish no write and no flush before the broker is fenced, if other disks work. Partitions
    /// with three replicas in sync go on without it within a second.
    disk_stall_timeout_ms: "milena.disk.stall.timeout.ms", Long = 20_000, AtLeast(1_000), ReadOnly, Now;
    /// What a start does with a log that is damaged beyond an unfinished write. `refetch` sets it aside and copies it
    /// from its leader, if another broker leads it and this broker's copy does not count for acknowledgements;
    /// otherwise the partition stays offline here. `refuse` always leaves it offline. `cut` loses everything from the
    /// damage on. With `refetch`, a log that has lost only unflushed records in a power failure is truncated before
    /// them, if it is the only copy or another broker leads.
    log_damage: "milena.log.damage", Text = "refetch", OneOf(&["refetch", "refuse", "cut"]), ReadOnly, Now;
    /// Time between two passes in which a broker verifies all its logs in the background. 0 switches that off.
    scrub_interval_ms: "milena.scrub.interval.ms", Long = 604_800_000, AtLeast(0), ReadOnly, Now;
    /// How long a partition waits for its remaining replicas when a majority of them is back from a loss of power. Then the
    /// longest log leads, and records that only the others have are lost. A topic that does not cache need not wait.
    recovery_wait_ms: "milena.recovery.wait.ms", Long = 30_000, AtLeast(0), ReadOnly, Now;
    /// Whether a start takes over the data directories of an Apache Kafka, as `milena import` does. It has no effect on
    /// other directories, so it may stay set.
    import: "milena.import", Boolean = false, Any, ReadOnly, Now;
    /// Ids of brokers of the Apache Kafka that will not take part in its import. Set it on every node. The import is
    /// still refused if only such a broker has all records of a partition.
    import_absent_brokers: "milena.import.absent.brokers", List = "", BrokerIds, ReadOnly, Now;
    /// Whether the controller moves replicas and leaderships: to new brokers, and away from brokers that are drained,
    /// dead, short of disk space or much busier than others. Turn it off if another program balances the cluster.
    balance_enable: "milena.balance.enable", Boolean = true, Any, ClusterWide, Now, Shared;
    /// The balancer starts no move before this time, in milliseconds since 1970. `milena cluster balance pause` sets it.
    balance_paused_until_ms: "milena.balance.paused.until.ms", Long = 0, AtLeast(0), ClusterWide, Now;
    /// Ids of the brokers that the balancer empties. `milena cluster drain` adds one. Only a value that is set at run
    /// time for all brokers has an effect.
    balance_drain_brokers: "milena.balance.drain.brokers", List = "", BrokerIds, ClusterWide, Now;
    /// Ids of the brokers that take their share from the others. A new broker adds itself, and the balancer removes it
    /// when it has its share. Only a value that is set at run time for all brokers has an effect.
    balance_fill_brokers: "milena.balance.fill.brokers", List = "", BrokerIds, ClusterWide, Now;
    /// What the balancer does with partitions whose replicas a client has chosen: `keep` moves them only away from drained
    /// and dead brokers, `move` treats them like all others.
    balance_manual_assignments: "milena.balance.manual.assignments", Text = "keep", OneOf(&["keep", "move"]), ClusterWide, Now;
    /// Interval at which the balancer samples the load of the brokers and plans.
    balance_interval_ms: "milena.balance.interval.ms", Long = 10_000, Between(100, 600_000), ClusterWide, Now;
    /// How long no broker must have started or stopped before the balancer evens out load, and how long a disk must be
    /// too full before it is relieved.
    balance_settle_ms: "milena.balance.settle.ms", Long = 120_000, AtLeast(0), ClusterWide, Now;
    /// How long a broker must be fenced before its replicas are created anew on other brokers.
    balance_dead_after_ms: "milena.balance.dead.after.ms", Long = 900_000, AtLeast(0), ClusterWide, Now, Shared;
    /// How long a broker must lead a quarter more traffic than the average before it gives leaderships away.
    balance_traffic_after_ms: "milena.balance.traffic.after.ms", Long = 1_800_000, AtLeast(0), ClusterWide, Now;
    /// Percentage of its disk space above which a broker gives replicas away, until it is 10 points below.
    balance_disk_percent: "milena.balance.disk.percent", Int = 80, Between(20, 100), ClusterWide, Now;
    /// Bytes a second that a broker can send, and receive. The balancer's copies take at most half of what clients and
    /// replication leave. Unset, it is 1 Gbit/s, or one and a half times the broker's highest traffic if that is more.
    balance_bandwidth_bytes: "milena.balance.bandwidth.bytes", MaybeLong = null, AtLeast(1024), ClusterWide, Now;
    /// Address for other brokers, as host:port, where `listeners` names none for controllers. A node without other
    /// configured nodes opens no such port unless this is set.
    peer_listener: "milena.peer.listener", Text = "0.0.0.0:9093", Any, ReadOnly, Now;
    /// Whether connections between nodes are encrypted and both ends prove that they belong to the cluster: `off`, `allow`
    /// (others may, this one does not ask for it), `prefer` (wherever the other one can), or `require`. `auto` is `off`
    /// without a secret or certificate for it, and otherwise becomes `require` as soon as every node has one.
    peer_security: "milena.peer.security", Text = "auto", OneOf(&["auto", "off", "allow", "prefer", "require"]),
        ClusterWide, Now;
    /// Secret by which the nodes of a cluster recognise each other, the same on all; two, separated by a comma, while it is
    /// replaced. Unset, nodes use the login or certificate that Kafka's brokers would use among themselves.
    peer_secret: "milena.peer.secret", Password = null, Any, ReadOnly, Now;
    /// The administrator of a new cluster, as name:password. It has no effect on a cluster that has ever had users. The variable
    /// `MILENA_BOOTSTRAP_USER` wins over it.
    bootstrap_user: "milena.bootstrap.user", Password = null, Any, ReadOnly, Now;
    /// JAAS file with the users of PLAIN on this broker, for listeners without a `plain.sasl.jaas.config`. Unset, it is the
    /// one that `-Djava.security.auth.login.config` names in `KAFKA_OPTS`.
    jaas_file: "milena.jaas.file", MaybeText = null, Any, ReadOnly, Now;
    /// Whether `sasl.oauthbearer.jwks.endpoint.url` may be an `http://` address of another machine or container. A
    /// program that can change this traffic can log in as any user.
    oauthbearer_allow_http: "milena.oauthbearer.allow.http", Boolean = false, Any, ReadOnly, Now;
    /// Claim of a client's token with the groups that ACLs name as `Group:NAME`: its name, or a path such as
    /// `$.realm_access.roles`. Unset, clients have no groups. `confluent.oauth.groups.claim.name` is read as this.
    oauthbearer_groups_claim: "milena.oauthbearer.groups.claim", MaybeText = null, Any, ReadOnly, Now;
    /// Text before the name of each group of a token, such as `pod/`, which keeps the groups of two issuers apart. A
    /// listener's own value `-` tells `milena security check` that equal names are the same group.
    oauthbearer_groups_prefix: "milena.oauthbearer.groups.prefix", MaybeText = null, Any, ReadOnly, Now;
    /// Text before the name of each user of a token, such as `sso/`, which keeps those names apart from the names of other
    /// logins. Unset, or with `-`, a token can name any user; `milena security check` accepts that only with `-`.
    oauthbearer_user_prefix: "milena.oauthbearer.user.prefix", MaybeText = null, Any, ReadOnly, Now;
    /// Address for `/livez`, `/readyz` and `/metrics`, as host:port; empty for none. Unset, a broker that finds the
    /// address taken runs without it.
    http_listener: "milena.http.listener", Text = "127.0.0.1:9644", Any, ReadOnly, Now;
    /// Access to metrics and the reasons of probes: `none` shows them to all, `basic` to users of the cluster who may
    /// describe it. Unset, only this machine may see them, unless a listener shows all topics to a client without credentials.
    http_auth: "milena.http.auth", MaybeText = null, OneOf(&["none", "basic"]), ReadOnly, Now;
    /// Whether metrics and probes are encrypted: `SSL` or `PLAINTEXT`. Key and certificate are those of
    /// `listener.name.http.ssl.keystore.location`, or else the general ones.
    http_security: "milena.http.security", Text = "PLAINTEXT", OneOfAnyCase(&["PLAINTEXT", "SSL"]), ReadOnly, Now;
    /// The console on the HTTP port: `full` has pages and actions, `read` only pages, `off` nothing.
    console: "milena.console", Text = "full", OneOf(&["full", "read", "off"]), ReadOnly, Now;
    /// The browsers that may read records and act in the console of a cluster without security: those on `loopback`, or
    /// `all`. Others see only names and figures.
    console_trust: "milena.console.trust", Text = "loopback", OneOf(&["loopback", "all"]), ReadOnly, Now;
    /// Address under which a proxy publishes the HTTP port, such as `https://tools.example/kafka`. It gives the console its
    /// scheme, host, port and path prefix. Unset, the console goes by the headers of each request.
    console_public_url: "milena.console.public.url", MaybeText = null, Any, ReadOnly, Now;
    /// Host names by which browsers reach the console, besides localhost, IP addresses and the advertised hosts.
    console_hosts: "milena.console.hosts", List = "", Any, ReadOnly, Now;
    /// Path under which a proxy publishes the HTTP port. With `/kafka`, browsers find the console at `/kafka/console/`.
    console_path_prefix: "milena.console.path.prefix", Text = "", Any, ReadOnly, Now;
    /// Name of the listener through which the console reaches the cluster. Unset, it is one with SASL if there is one,
    /// and preferably the one between brokers.
    console_listener_name: "milena.console.listener.name", MaybeText = null, Any, ReadOnly, Now;
    /// Issuer of OpenID Connect at which viewers of the console sign in. A listener must accept its access tokens.
    console_oidc_issuer: "milena.console.oidc.issuer", MaybeText = null, Any, ReadOnly, Now;
    /// The console's client id at that issuer.
    console_oidc_client_id: "milena.console.oidc.client.id", MaybeText = null, Any, ReadOnly, Now;
    /// The secret of that client. A public client has none.
    console_oidc_client_secret: "milena.console.oidc.client.secret", Password = null, Any, ReadOnly, Now;
    /// The scopes that the console asks that issuer for.
    console_oidc_scopes: "milena.console.oidc.scopes", List = "openid", Any, ReadOnly, Now;
    /// Address of the schema registry with which the console decodes Avro, JSON Schema and Protobuf.
    console_schema_registry_url: "milena.console.schema.registry.url", MaybeText = null, Any, ReadOnly, Now;
    /// Login at that registry, as name:password.
    console_schema_registry_user: "milena.console.schema.registry.user", Password = null, Any, ReadOnly, Now;
    /// The addresses of each zone, as `a@10.0.0.0/20,10.1.0.0/20<>b@10.0.16.0/20`. A consumer without `client.rack` then
    /// reads from a replica whose `broker.rack` is the zone of its address.
    zone_cidr_blocks: "milena.zone.cidr.blocks", Text = "", Any, ReadOnly, Now;
    /// A request that takes longer becomes an event, with the parts of its time. The time that Fetch waits for records,
    /// and JoinGroup and SyncGroup for other members, does not count.
    slow_request_ms: "milena.slow.request.ms", Long = 500, AtLeast(0), ReadOnly, Now;
    /// How the cluster's level is raised once every node runs a later release: `auto` does it after
    /// `milena.upgrade.finalize.after.ms`, `manual` leaves it to `milena cluster upgrade finalize`. Until then the
    /// earlier release can be started again. Set it on every node. With `manual`, a node does not start below the floor
    /// of levels.
    upgrade_finalize: "milena.upgrade.finalize", Text = "auto", OneOf(&["auto", "manual"]), ReadOnly, Now, Compared;
    /// For how long every node must have run the later release, all brokers unfenced, before the level is raised.
    upgrade_finalize_after_ms: "milena.upgrade.finalize.after.ms", Long = 259_200_000, AtLeast(0), ReadOnly, Now;
}
