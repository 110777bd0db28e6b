//! Makes the store of a broker's settings. What they do not say comes from each cloud's usual variables.

use std::sync::Arc;

use milena_config::BrokerConfig;
use milena_tier::Store;
use object_store::RetryConfig;
use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey as S3, Checksum};
use object_store::azure::{AzureConfigKey as Azure, MicrosoftAzureBuilder};
use object_store::gcp::{GoogleCloudStorageBuilder, GoogleConfigKey as Google};
use object_store::path::Path;

use crate::LimitedStore;
use crate::cloud::{Bucket, Cloud, Fallback};
use crate::connector::Connector;
use crate::folder::Folder;

const FORMS: &str = "use s3://BUCKET/PREFIX, gs://BUCKET/PREFIX, az://CONTAINER/PREFIX or file:///PATH";
const MACHINE: &str = "the machine's identity, since no key is set";

/// A bucket, and where its credentials come from.
type Opened = Result<(Bucket, &'static str), String>;

/// The store that `milena.tier.store` names, if any. No request is made.
pub fn open(config: &BrokerConfig) -> Result<Option<LimitedStore>, String> {
    let Some(address) = given(config.tier_store()).map(|it| it.trim_end_matches('/').to_owned()) else {
        return Ok(None);
    };
    let (scheme, rest) = address.split_once("://").ok_or(FORMS)?;
    let (name, prefix) = rest.split_once('/').unwrap_or((rest, ""));
    let cloud = |open: fn(&BrokerConfig, &str) -> Opened| -> Result<(Box<dyn Store>, _), String> {
        if name.is_empty()
            || !name.bytes().all(|it| it.is_ascii_alphanumeric() || b"-._".contains(&it))
            || prefix.contains('?')
        {
            return Err(format!("{FORMS}; keys, regions and servers have settings of their own"));
        }
        let ((bucket, credentials), prefix) =
            (open(config, name)?, Path::parse(prefix).map_err(|it| it.to_string())?);
        let storage_class = given(config.rsm_s3_storage_class()).map(str::to_owned);
        Ok((Box::new(Cloud { bucket, prefix, storage_class }), credentials))
    };
    let (inner, credentials) = match &*scheme.to_lowercase() {
        "s3" => cloud(s3)?,
        "gs" => cloud(google)?,
        "az" => cloud(azure)?,
        "file" if matches!(name, "" | ".") => {
            (Box::new(Folder::new(rest.into())) as _, "the rights of this process")
        }
        _ => return Err(FORMS.to_owned()),
    };
    Ok(Some(LimitedStore {
        inner,
        address,
        credentials,
        meters: Default::default(),
        probes: Default::default(),
    }))
}

fn s3(config: &BrokerConfig, bucket: &str) -> Opened {
    let settings = [
        (S3::Bucket, Some(bucket)),
        (S3::Region, config.rsm_s3_region()),
        (S3::S3Endpoint, config.rsm_s3_endpoint_url()),
        (S3::AccessKeyId, config.rsm_aws_access_key_id()),
        (S3::SecretAccessKey, config.rsm_aws_secret_access_key()),
    ];
    let variables = std::env::vars_os().filter_map(|(name, value)| {
        let key = name.to_str().filter(|it| it.starts_with("AWS_"))?.to_lowercase().parse().ok()?;
        Some((key, value.into_string().ok()?))
    });
    // A session token belongs to the key in the variables.
    let from_env = variables
        .filter(|(key, _)| *key != S3::Token || given(config.rsm_aws_access_key_id()).is_none())
        .fold(AmazonS3Builder::new(), |it, (key, value)| it.with_config(key, value));
    let mut builder = all_given(settings).fold(from_env, |it, (key, value)| it.with_config(key, value));
    let endpoint = [S3::S3Endpoint, S3::Endpoint].iter().find_map(|key| builder.get_config_value(key));
    check_endpoint(endpoint.as_deref())?;
    if config.rsm_s3_path_style_access_enabled().is_some_and(|it| it.eq_ignore_ascii_case("false")) {
        builder = builder.with_virtual_hosted_style_request(true);
        if let Some(endpoint) = endpoint {
            builder = builder.with_config(
                S3::S3Endpoint,
                endpoint.trim_end_matches('/').replacen("://", &format!("://{bucket}."), 1),
            );
        }
    }
    if [S3::AccessKeyId, S3::Region, S3::Token]
        .iter()
        .filter_map(|key| builder.get_config_value(key))
        .any(|it| !is_word(&it))
    {
        return Err(
            "the access key, the region or the session token has a blank or a line end in it".to_owned()
        );
    }
    // With only the first of a pair, the library would take the machine's identity.
    let has = |key: &S3| builder.get_config_value(key).is_some();
    let pairs = [
        (S3::WebIdentityTokenFile, S3::RoleArn),
        (S3::ContainerCredentialsFullUri, S3::ContainerAuthorizationTokenFile),
    ];
    if let Some((set, lacking)) = pairs.iter().find(|it| has(&it.0) && !has(&it.1) && !has(&S3::AccessKeyId))
    {
        return Err(format!("{} needs {}", set.as_ref().to_uppercase(), lacking.as_ref().to_uppercase()));
    }
    let sources = [
        (S3::AccessKeyId, "an access key"),
        (S3::WebIdentityTokenFile, "a web identity"),
        (S3::ContainerCredentialsRelativeUri, "the role of the container"),
        (S3::ContainerCredentialsFullUri, "the identity of the pod"),
    ];
    let source =
        sources.iter().find(|it| builder.get_config_value(&it.0).is_some()).map_or(MACHINE, |it| it.1);
    if config.rsm_aws_checksum_check_enabled() {
        builder = builder.with_checksum_algorithm(Checksum::SHA256);
    }
    let builder =
        builder.with_allow_http(true).with_retry(no_retries()).with_http_connector(connector(config));
    Ok((s3_clients(builder).map_err(|it| it.to_string())?, source))
}

fn s3_clients(builder: AmazonS3Builder) -> object_store::Result<Bucket> {
    let with_checksums = builder.clone().with_checksum_algorithm(Checksum::SHA256).build()?;
    let deleting_singly = builder.clone().with_disable_bulk_delete(true).build()?;
    Ok(Bucket {
        with_checksums: Some(Fallback::new(with_checksums)),
        deleting_singly: Some(Fallback::new(deleting_singly)),
        ..Bucket::new(builder.build()?)
    })
}

fn google(config: &BrokerConfig, bucket: &str) -> Opened {
    let settings = [
        (Google::Bucket, Some(bucket)),
        (Google::BaseUrl, config.rsm_gcs_endpoint_url()),
        (Google::ServiceAccountKey, config.rsm_gcs_credentials_json()),
        (Google::ApplicationCredentials, config.rsm_gcs_credentials_path()),
    ];
    let builder = all_given(settings)
        .fold(GoogleCloudStorageBuilder::from_env(), |it, (key, value)| it.with_config(key, value));
    check_endpoint(builder.get_config_value(&Google::BaseUrl).as_deref())?;
    let keys = [Google::ServiceAccountKey, Google::ServiceAccount, Google::ApplicationCredentials];
    let has_key = keys.iter().any(|key| builder.get_config_value(key).is_some());
    let built = builder.with_retry(no_retries()).with_http_connector(connector(config)).build();
    // The library's error may quote the key.
    let unusable = "the credentials for Google Cloud cannot be read, or are not the JSON key of a service_account or an authorized_user";
    Ok((Bucket::new(built.map_err(|_| unusable)?), if has_key { "the key of an account" } else { MACHINE }))
}

fn azure(config: &BrokerConfig, container: &str) -> Opened {
    let from_env = MicrosoftAzureBuilder::from_env();
    // The variable may be meant for another program, so it never changes an account that is named otherwise.
    let has_account =
        given(config.rsm_azure_account_name()).or(given(config.rsm_azure_endpoint_url())).is_some()
            || from_env.get_config_value(&Azure::AccountName).is_some();
    let variable = std::env::var("AZURE_STORAGE_CONNECTION_STRING").ok().filter(|_| !has_account);
    let connection = given(config.rsm_azure_connection_string()).or(variable.as_deref()).unwrap_or_default();
    let pairs = || connection.split(';').filter_map(|it| it.split_once('='));
    let part = |name: &str| {
        pairs().find(|(key, _)| key.trim().eq_ignore_ascii_case(name)).map(|(_, value)| value.trim())
    };
    let regional = part("AccountName")
        .zip(part("EndpointSuffix"))
        .map(|(name, suffix)| format!("https://{name}.blob.{suffix}"));
    let endpoint = config.rsm_azure_endpoint_url().or(part("BlobEndpoint")).or(regional.as_deref());
    // https://ACCOUNT.blob.core.windows.net, or an emulator's http://HOST/ACCOUNT.
    let in_endpoint = endpoint.and_then(|it| it.trim_end_matches('/').rsplit('/').next()?.split('.').next());

    let in_endpoint = in_endpoint.filter(|_| from_env.get_config_value(&Azure::AccountName).is_none());
    let settings = [
        (Azure::ContainerName, Some(container)),
        (Azure::AccountName, config.rsm_azure_account_name().or(part("AccountName")).or(in_endpoint)),
        (Azure::AccessKey, config.rsm_azure_account_key().or(part("AccountKey"))),
        (Azure::SasKey, config.rsm_azure_sas_token().or(part("SharedAccessSignature"))),
        (Azure::Endpoint, endpoint),
    ];
    let builder = all_given(settings).fold(from_env, |it, (key, value)| it.with_config(key, value));
    check_endpoint(builder.get_config_value(&Azure::Endpoint).as_deref())?;
    let sources = [
        (Azure::AccessKey, "the key of an account"),
        (Azure::FederatedTokenFile, "a workload identity"),
        (Azure::ClientSecret, "a client secret"),
        (Azure::SasKey, "a shared access signature"),
    ];
    let source =
        sources.iter().find(|it| builder.get_config_value(&it.0).is_some()).map_or(MACHINE, |it| it.1);
    let built =
        builder.with_allow_http(true).with_retry(no_retries()).with_http_connector(connector(config)).build();
    Ok((Bucket::new(built.map_err(|it| it.to_string())?), source))
}

/// The library panics on an address that it cannot sign.
fn check_endpoint(endpoint: Option<&str>) -> Result<(), String> {
    match endpoint.is_none_or(|it| is_word(it) && milena_http_client::WebFolder::new(it).is_ok()) {
        true => Ok(()),
        false => {
            Err("the endpoint must be https://HOST or http://HOST, with a port if it needs one".to_owned())
        }
    }
}

fn is_word(text: &str) -> bool {
    text.bytes().all(|byte| byte.is_ascii_graphic())
}

fn given(value: Option<&str>) -> Option<&str> {
    value.filter(|it| !it.is_empty())
}

fn all_given<K, const N: usize>(settings: [(K, Option<&str>); N]) -> impl Iterator<Item = (K, &str)> {
    settings.into_iter().filter_map(|(key, value)| Some((key, given(value)?)))
}

/// [`LimitedStore`] repeats operations.
fn no_retries() -> RetryConfig {
    RetryConfig { max_retries: 0, ..RetryConfig::default() }
}

fn connector(config: &BrokerConfig) -> Connector {
    Connector {
        client: Arc::default(),
        allowed_hosts: config.tier_allowed_hosts().to_vec(),
        pace: Arc::default(),
        needs_https: false,
        requests_per_second: config.tier_requests_per_second().into(),
    }
}
