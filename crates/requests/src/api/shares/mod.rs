//! APIs of share groups (KIP-932). The coordinator answers about members and start offsets, the leaders of partitions about
//! records.

pub(crate) mod alter_share_group_offsets;
pub(crate) mod delete_share_group_offsets;
pub(crate) mod describe_share_group_offsets;
mod session;
pub(crate) mod share_acknowledge;
pub(crate) mod share_fetch;
pub(crate) mod share_group_describe;
pub(crate) mod share_group_heartbeat;

use milena_cluster::Explained;
use milena_coordinators::error_codes::group_code;
use milena_coordinators::groups::Coordination;
use milena_group::{GroupType, Refusal};
use milena_metadata::records::SHARE_VERSION;
use milena_server_common::view::View;
use milena_wire::ErrorCode;

use crate::api::groups::describe_groups::not_found;

/// Refuses as Apache Kafka does with `share.version` at 0.
fn check_enabled(view: &View) -> Result<(), Explained> {
    if view.image().feature(SHARE_VERSION) > 0 {
        return Ok(());
    }
    let why =
        "share groups are not enabled in this cluster; run kafka-features upgrade --feature share.version=1";
    Err(Explained::new(ErrorCode::UnsupportedVersion, why))
}

/// A refusal of the coordinator, with what to do about it.
fn explained(coordination: &Coordination, group: &str, refusal: Refusal) -> Explained {
    let message = match refusal {
        Refusal::GroupIdNotFound => not_found(coordination, group, GroupType::Share).to_string(),
        Refusal::NonEmptyGroup => "the group has members; stop its consumers first".to_owned(),
        other => other.to_string(),
    };
    Explained::new(group_code(refusal), message)
}
