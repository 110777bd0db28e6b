//! Tiered storage and backups: Milena's settings, Kafka's, and those of Aiven's plug-in.

use crate::setting::{settings, words::*};

settings! { BrokerConfig part 10 TIER:
    /// Where tiered topics and backups are stored: `s3://BUCKET/PREFIX`, `gs://BUCKET/PREFIX`, `az://CONTAINER/PREFIX` or
    /// `file:///PATH`. Every broker needs the same.
    tier_store: "milena.tier.store", MaybeText = null, Any, ReadOnly, Now;
    /// New topics get `remote.storage.enable=true` if their other settings allow it.
    tier_default: "milena.tier.default", Boolean = false, Any, ReadOnly, Now, Compared;
    /// Back up all topics that do not say otherwise.
    tier_backup: "milena.tier.backup", Boolean = false, Any, ReadOnly, Now, Compared;
    /// How often topics, settings, ACLs and the offsets of groups are backed up, if they have changed.
    tier_backup_interval_ms: "milena.tier.backup.interval.ms", Long = 60_000, AtLeast(100), ClusterWide, Now;
    /// Back up the salted passwords of users too. Every reader of the store can then try to guess them.
    tier_backup_users: "milena.tier.backup.users", Boolean = false, Any, ReadOnly, Now;
    /// Longest that a record waits for its upload while its segment is active; -1 waits until that is closed.
    tier_max_delay_ms: "milena.tier.max.delay.ms", Long = 600_000, AtLeast(-1), ClusterWide, Now;
    /// How long an object stays in the store after its manifest has dropped it.
    tier_delete_delay_ms: "milena.tier.delete.delay.ms", Long = 3_600_000, AtLeast(0), ClusterWide, Now;
    /// How long the objects of a deleted topic are kept for `milena topic restore`.
    tier_deleted_topic_ms: "milena.tier.deleted.topic.ms", Long = 86_400_000, AtLeast(0), ClusterWide, Now;
    /// Memory for uploads and downloads together.
    tier_memory_bytes: "milena.tier.memory.bytes", Long = 134_217_728, AtLeast(16_777_216), ReadOnly, Now;
    /// Space in the first of `log.dirs` for downloaded records, a fiftieth of the volume at most. It is given back when the
    /// disk runs low.
    tier_cache_bytes: "milena.tier.cache.bytes", Long = 8_589_934_592, AtLeast(0), ReadOnly, Now;
    /// Most requests of this broker to the store in a second. It bounds the bill.
    tier_requests_per_second: "milena.tier.requests.per.second", Int = 1_000, AtLeast(1), ReadOnly, Now;
    /// If set, the only hosts that are asked for objects or credentials.
    tier_allowed_hosts: "milena.tier.allowed.hosts", List = "", Any, ReadOnly, Now;
    /// Age at which a closed segment is uploaded; -1 means the local retention.
    log_remote_copy_lag_ms: "log.remote.copy.lag.ms", Long = 0, AtLeast(-1), ClusterWide, Now;
    /// Bytes of newer records at which a closed segment is uploaded; -1 means the local retention.
    log_remote_copy_lag_bytes: "log.remote.copy.lag.bytes", Long = "-1", AtLeast(-1), ClusterWide, Now;
    /// Allow topics with tiered storage. `milena.tier.store` implies it.
    remote_log_storage_system_enable: "remote.log.storage.system.enable", Boolean = false, Any, ReadOnly, Now;
    /// With Aiven's class or Kafka's `LocalTieredStorage`, the settings `rsm.config.*` name the store.
    remote_log_storage_manager_class_name: "remote.log.storage.manager.class.name", MaybeText = null, Any, ReadOnly, Now;
    /// Path of the remote store's class.
    remote_log_storage_manager_class_path: "remote.log.storage.manager.class.path", MaybeText = null, Any, ReadOnly,
        Accepted("no Java classes are loaded");
    /// Shortest time between two uploads from an active segment whose local retention has passed.
    remote_log_manager_task_interval_ms: "remote.log.manager.task.interval.ms", Long = 30_000, AtLeast(1), ReadOnly, Now;
    /// Most uploads at once, if the memory allows.
    remote_log_manager_copier_thread_pool_size: "remote.log.manager.copier.thread.pool.size", Int = 10, AtLeast(1), ClusterWide, Now;
    /// Threads that delete expired segments.
    remote_log_manager_expiration_thread_pool_size: "remote.log.manager.expiration.thread.pool.size", Int = 10, AtLeast(1), ClusterWide,
        Accepted("tiered storage has no threads of its own");
    /// Threads that follow tiered partitions.
    remote_log_manager_follower_thread_pool_size: "remote.log.manager.follower.thread.pool.size", Int = 2, AtLeast(1), ClusterWide,
        Accepted("tiered storage has no threads of its own");
    /// Most downloads for consumers at once.
    remote_log_reader_threads: "remote.log.reader.threads", Int = 10, AtLeast(1), ClusterWide, Now;
    /// Replicas of the topic that lists remote segments.
    remote_log_metadata_topic_replication_factor: "rlmm.config.remote.log.metadata.topic.replication.factor", Short = 3, AtLeast(1), ReadOnly,
        Accepted("manifests in the store list the objects, and hold their indexes");
    /// Bytes kept locally with tiered storage; -2 means `log.retention.bytes`.
    log_local_retention_bytes: "log.local.retention.bytes", Long = "-2", AtLeast(-2), ClusterWide, Now;
    /// Time kept locally with tiered storage; -2 means the retention time.
    log_local_retention_ms: "log.local.retention.ms", Long = "-2", AtLeast(-2), ClusterWide, Now;
    /// Longest a fetch waits for remote data.
    remote_fetch_max_wait_ms: "remote.fetch.max.wait.ms", Int = 500, AtLeast(1), ClusterWide, Now;
    /// Class that reads and writes the list of remote segments.
    remote_log_metadata_manager_class_name: "remote.log.metadata.manager.class.name", Text =
        "org.apache.kafka.server.log.remote.metadata.storage.TopicBasedRemoteLogMetadataManager", Any, ReadOnly,
        Accepted("no Java classes are loaded");
    /// Path of the class that keeps the list of remote segments.
    remote_log_metadata_manager_class_path: "remote.log.metadata.manager.class.path", MaybeText = null, Any, ReadOnly,
        Accepted("no Java classes are loaded");
    /// Prefix of the settings handed to the class that keeps the list of remote segments.
    remote_log_metadata_manager_impl_prefix: "remote.log.metadata.manager.impl.prefix", Text = "rlmm.config.", NotEmpty, ReadOnly,
        Accepted("no Java classes are loaded");
    /// Listener over which Kafka's list of remote segments is kept.
    remote_log_metadata_manager_listener_name: "remote.log.metadata.manager.listener.name", MaybeText = null, Any, ReadOnly,
        Accepted("brokers talk over milena.peer.listener");
    /// Largest text that a remote store may add to a segment's entry.
    remote_log_metadata_custom_metadata_max_bytes: "remote.log.metadata.custom.metadata.max.bytes", Int = 128, AtLeast(0), ReadOnly,
        Accepted("manifests in the store list the objects, and hold their indexes");
    /// Prefix of the settings handed to the class of the remote store.
    remote_log_storage_manager_impl_prefix: "remote.log.storage.manager.impl.prefix", Text = "rsm.config.", NotEmpty, ReadOnly, Now;
    /// Threads of tiered storage that its other settings do not count.
    remote_log_manager_thread_pool_size: "remote.log.manager.thread.pool.size", Int = 2, AtLeast(1), ReadOnly,
        Accepted("tiered storage has no threads of its own");
    /// Bytes a second copied to the remote store.
    remote_log_manager_copy_max_bytes_per_second: "remote.log.manager.copy.max.bytes.per.second", Long = 9223372036854775807, AtLeast(1), ClusterWide, Now;
    /// Samples kept to measure copying to the remote store.
    remote_log_manager_copy_quota_window_num: "remote.log.manager.copy.quota.window.num", Int = 11, AtLeast(1), ReadOnly,
        Accepted("the limit holds for each request");
    /// Length of a sample of copying to the remote store.
    remote_log_manager_copy_quota_window_size_seconds: "remote.log.manager.copy.quota.window.size.seconds", Int = 1, AtLeast(1), ReadOnly,
        Accepted("the limit holds for each request");
    /// Bytes a second read from the remote store.
    remote_log_manager_fetch_max_bytes_per_second: "remote.log.manager.fetch.max.bytes.per.second", Long = 9223372036854775807, AtLeast(1), ClusterWide, Now;
    /// Samples kept to measure reading from the remote store.
    remote_log_manager_fetch_quota_window_num: "remote.log.manager.fetch.quota.window.num", Int = 11, AtLeast(1), ReadOnly,
        Accepted("the limit holds for each request");
    /// Length of a sample of reading from the remote store.
    remote_log_manager_fetch_quota_window_size_seconds: "remote.log.manager.fetch.quota.window.size.seconds", Int = 1, AtLeast(1), ReadOnly,
        Accepted("the limit holds for each request");
    /// Bytes of remote segments' indexes that are kept on local disk.
    remote_log_index_file_cache_total_size_bytes: "remote.log.index.file.cache.total.size.bytes", Long = 1_073_741_824, AtLeast(1), ClusterWide,
        Accepted("manifests in the store list the objects, and hold their indexes");
    /// Remote reads that may wait for a thread.
    remote_log_reader_max_pending_tasks: "remote.log.reader.max.pending.tasks", Int = 100, AtLeast(1), ReadOnly,
        Accepted("tiered storage has no threads of its own");
    /// Longest a search of offsets waits for remote data.
    remote_list_offsets_request_timeout_ms: "remote.list.offsets.request.timeout.ms", Long = 30_000, AtLeast(1), ClusterWide, Now;
    /// Let an empty follower of a tiered partition start where the remote store ends.
    follower_fetch_last_tiered_offset_enable: "follower.fetch.last.tiered.offset.enable", Boolean = false, Any, ClusterWide,
        Accepted("a follower whose next record has left the leader's disk always starts there");
    /// The folder of Kafka's `LocalTieredStorage`.
    rsm_dir: "rsm.config.dir", MaybeText = null, Any, ReadOnly, Now;
    /// The folder within the bucket.
    rsm_key_prefix: "rsm.config.key.prefix", MaybeText = null, Any, ReadOnly, Now;
    /// Aiven's class for S3, Google, Azure or a file system.
    rsm_backend_class: "rsm.config.storage.backend.class", MaybeText = null, Any, ReadOnly, Now;
    /// The folder in a file system.
    rsm_root: "rsm.config.storage.root", MaybeText = null, Any, ReadOnly, Now;
    /// Name of the bucket in S3.
    rsm_s3_bucket_name: "rsm.config.storage.s3.bucket.name", MaybeText = null, Any, ReadOnly, Now;
    /// Region of the bucket; else `AWS_REGION`.
    rsm_s3_region: "rsm.config.storage.s3.region", MaybeText = null, Any, ReadOnly, Now;
    /// Address of a server that is not Amazon's; else `AWS_ENDPOINT_URL`.
    rsm_s3_endpoint_url: "rsm.config.storage.s3.endpoint.url", MaybeText = null, Any, ReadOnly, Now;
    /// With `false` the bucket is part of the host name, not of the path.
    rsm_s3_path_style_access_enabled: "rsm.config.storage.s3.path.style.access.enabled", MaybeText = null, Any, ReadOnly, Now;
    /// Storage class of objects with records. It must be readable at once, so no archive.
    rsm_s3_storage_class: "rsm.config.storage.s3.storage.class", MaybeText = null, Any, ReadOnly, Now;
    /// Id of the access key; else `AWS_ACCESS_KEY_ID`.
    rsm_aws_access_key_id: "rsm.config.storage.aws.access.key.id", Password = null, Any, ReadOnly, Now;
    /// The secret key; else `AWS_SECRET_ACCESS_KEY`.
    rsm_aws_secret_access_key: "rsm.config.storage.aws.secret.access.key", Password = null, Any, ReadOnly, Now;
    /// Send a checksum with each object. Otherwise that begins when the store asks for one, as with Object Lock.
    rsm_aws_checksum_check_enabled: "rsm.config.storage.aws.checksum.check.enabled", Boolean = false, Any, ReadOnly, Now;
    /// Name of the bucket at Google.
    rsm_gcs_bucket_name: "rsm.config.storage.gcs.bucket.name", MaybeText = null, Any, ReadOnly, Now;
    /// Address of a server that is not Google's.
    rsm_gcs_endpoint_url: "rsm.config.storage.gcs.endpoint.url", MaybeText = null, Any, ReadOnly, Now;
    /// The key of a service account.
    rsm_gcs_credentials_json: "rsm.config.storage.gcs.credentials.json", Password = null, Any, ReadOnly, Now;
    /// A file with that key; else `GOOGLE_APPLICATION_CREDENTIALS`.
    rsm_gcs_credentials_path: "rsm.config.storage.gcs.credentials.path", MaybeText = null, Any, ReadOnly, Now;
    /// Name of the container at Azure.
    rsm_azure_container_name: "rsm.config.storage.azure.container.name", MaybeText = null, Any, ReadOnly, Now;
    /// The storage account; else `AZURE_STORAGE_ACCOUNT_NAME`.
    rsm_azure_account_name: "rsm.config.storage.azure.account.name", MaybeText = null, Any, ReadOnly, Now;
    /// Its key; else `AZURE_STORAGE_ACCOUNT_KEY`.
    rsm_azure_account_key: "rsm.config.storage.azure.account.key", Password = null, Any, ReadOnly, Now;
    /// A shared access signature.
    rsm_azure_sas_token: "rsm.config.storage.azure.sas.token", Password = null, Any, ReadOnly, Now;
    /// Address of a server that is not Azure's.
    rsm_azure_endpoint_url: "rsm.config.storage.azure.endpoint.url", MaybeText = null, Any, ReadOnly, Now;
    /// Account, key and address in one text; else `AZURE_STORAGE_CONNECTION_STRING`.
    rsm_azure_connection_string: "rsm.config.storage.azure.connection.string", Password = null, Any, ReadOnly, Now;
    /// A file with the keys for S3.
    rsm_aws_credentials_file: "rsm.config.storage.aws.credentials.file", MaybeText = null, Any, ReadOnly,
        Refused("the file is not read, so set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or use a role");
    /// Encrypt objects before they are uploaded.
    rsm_encryption_enabled: "rsm.config.encryption.enabled", Boolean = false, Any, ReadOnly,
        Refused("objects are not encrypted before their upload, so let the store encrypt them");
}
