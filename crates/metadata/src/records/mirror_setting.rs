//! The quotas and settings of groups that mirrors have last seen at their sources. Each is stored under `rs/` and its
//! message without the value.

use bytes::Bytes;
use milena_levels::whole;
use milena_state_machine::Changes;

use super::{Kind, QuotaSet, Record};
use crate::Image;
use crate::mirror::Setting;
use crate::stored::{DecodeError, encoded, proto};

/// The source of a mirror has another value. This cluster's value follows it for as long as both are equal.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MirroredSettingSet {
    pub mirror: String,
    /// What has changed.
    pub setting: Setting,
    /// `None` once the source has removed it.
    pub value: Option<String>,
}

impl Kind for MirroredSettingSet {
    type Message = proto::MirroredSettingSet;

    fn to_message(&self) -> proto::MirroredSettingSet {
        let Self { mirror, setting, value } = self.clone();
        let mut it = proto::MirroredSettingSet { mirror, value, ..Default::default() };
        match setting {
            Setting::Quota(entity, kind) => {
                it.quota = QuotaSet { entity, kind, limit: None }.to_message().quota
            }
            Setting::OfGroup(group, name) => (it.group, it.name) = (group, name),
        }
        it
    }

    fn from_message(it: proto::MirroredSettingSet) -> Result<Self, DecodeError> {
        let setting = match it.quota {
            None => Setting::OfGroup(it.group, it.name),
            quota => {
                let QuotaSet { entity, kind, .. } =
                    QuotaSet::from_message(proto::QuotaSet { quota, limit: None })?;
                Setting::Quota(entity, kind)
            }
        };
        Ok(Self { mirror: it.mirror, setting, value: it.value })
    }

    fn replay(&self, image: &mut Image, changes: &mut Changes) {
        let key =
            [b"rs/", &encoded(&proto::MirroredSettingSet { value: None, ..self.to_message() })[..]].concat();
        let place = (self.mirror.clone(), self.setting.clone());
        match &self.value {
            Some(value) => image.mirrors.settings.insert(place, value.clone()),
            None => image.mirrors.settings.remove(&place),
        };
        changes.set(key, || self.value.is_some().then(|| encoded(&self.to_message())));
    }
}

/// Makes ordinary values of those of a deleted mirror.
pub(super) fn forget(image: &mut Image, mirror: &str, changes: &mut Changes) {
    for setting in image.mirrors.source_settings(mirror).into_keys() {
        MirroredSettingSet { mirror: mirror.to_owned(), setting, value: None }.replay(image, changes);
    }
}

pub(super) fn read(_key: &[u8], value: &Bytes) -> Result<Vec<Record>, DecodeError> {
    Ok(vec![MirroredSettingSet::from_message(whole(&**value)?)?.into()])
}
