//! Tags, wire types and lengths.

use prost_reflect::prost::encoding::encode_varint;

use crate::input::Payload;
use crate::protobuf::tree::Scalar;
use crate::protobuf::types::Kind;
use crate::{Result, Undecodable};

pub(super) const VARINT: u64 = 0;
pub(super) const FIXED64: u64 = 1;
pub(super) const DELIMITED: u64 = 2;
pub(super) const GROUP_START: u64 = 3;
pub(super) const GROUP_END: u64 = 4;
pub(super) const FIXED32: u64 = 5;

/// Wire type and bytes.
pub(super) type WireValue<'a> = (u64, &'a [u8]);

/// The bytes of a message that is being written.
#[derive(Default)]
pub(in crate::protobuf) struct Encoder(pub Vec<u8>);

impl Encoder {
    pub fn number(&mut self, field: i32, value: i32) {
        encode_varint((field as u64) << 3 | VARINT, &mut self.0);
        encode_varint(value as u64, &mut self.0);
    }

    pub fn bytes(&mut self, field: i32, value: impl AsRef<[u8]>) {
        encode_varint((field as u64) << 3 | DELIMITED, &mut self.0);
        encode_varint(value.as_ref().len() as u64, &mut self.0);
        self.0.extend_from_slice(value.as_ref());
    }

    /// With the fields in the order of their numbers, as Protobuf's libraries write them.
    pub fn sorted(self) -> Vec<u8> {
        let (mut input, mut fields) = (Payload(&self.0), Vec::new());
        while let (rest, Ok(tag)) = (input.0, input.varint()) {
            wire_value(tag & 7, &mut input).expect("the encoder writes whole fields");
            fields.push((tag, &rest[..rest.len() - input.0.len()]));
        }
        fields.sort_by_key(|it| it.0);
        fields.into_iter().flat_map(|it| it.1).copied().collect()
    }
}

/// How values of a type are written; `None` if the type is not known.
pub(super) fn wire_type(kind: &Kind) -> Option<u64> {
    Some(match kind {
        Kind::Scalar(Scalar::Double | Scalar::Fixed64 | Scalar::Sfixed64) => FIXED64,
        Kind::Scalar(Scalar::Float | Scalar::Fixed32 | Scalar::Sfixed32) => FIXED32,
        Kind::Scalar(Scalar::String | Scalar::Bytes) | Kind::Message(_) => DELIMITED,
        Kind::Scalar(_) | Kind::Enum(_) => VARINT,
        Kind::Group(_) => GROUP_START,
        Kind::Unknown(_) => return None,
    })
}

pub(super) fn wire_value<'a>(wire: u64, input: &mut Payload<'a>) -> Result<WireValue<'a>> {
    let length = match wire {
        VARINT => input.0.iter().take_while(|byte| **byte >= 0x80).count() as u64 + 1,
        FIXED64 => 8,
        DELIMITED => input.varint()?,
        FIXED32 => 4,
        _ => return Err(Undecodable("it has a group or an unknown wire type")),
    };
    Ok((wire, input.take(length)?))
}
