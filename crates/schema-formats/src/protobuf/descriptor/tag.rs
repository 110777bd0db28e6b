//! Field numbers of `google/protobuf/descriptor.proto`. Those of options are in `options.proto`.

pub const NAME: i32 = 1;
pub const FILE_OF_SET: i32 = 1;

pub mod file {
    pub const PACKAGE: i32 = 2;
    pub const DEPENDENCY: i32 = 3;
    pub const MESSAGE: i32 = 4;
    pub const ENUM: i32 = 5;
    pub const SERVICE: i32 = 6;
    pub const EXTENSION: i32 = 7;
    pub const PUBLIC_DEPENDENCY: i32 = 10;
    pub const SYNTAX: i32 = 12;
}

pub mod message {
    pub const FIELD: i32 = 2;
    pub const MESSAGE: i32 = 3;
    pub const ENUM: i32 = 4;
    pub const EXTENSION_RANGE: i32 = 5;
    pub const EXTENSION: i32 = 6;
    pub const ONEOF: i32 = 8;
    pub const RESERVED_RANGE: i32 = 9;
    pub const RESERVED_NAME: i32 = 10;
}

pub mod field {
    pub const EXTENDEE: i32 = 2;
    pub const NUMBER: i32 = 3;
    pub const LABEL: i32 = 4;
    pub const TYPE: i32 = 5;
    pub const TYPE_NAME: i32 = 6;
    pub const DEFAULT: i32 = 7;
    pub const ONEOF_INDEX: i32 = 9;
    pub const JSON_NAME: i32 = 10;
    pub const PROTO3_OPTIONAL: i32 = 17;
}

pub mod range {
    pub const START: i32 = 1;
    pub const END: i32 = 2;
}

pub mod enumeration {
    pub const VALUE: i32 = 2;
    pub const RESERVED_RANGE: i32 = 4;
    pub const RESERVED_NAME: i32 = 5;
}

pub mod enum_value {
    pub const NUMBER: i32 = 2;
}

pub mod service {
    pub const METHOD: i32 = 2;
}

pub mod method {
    pub const INPUT: i32 = 2;
    pub const OUTPUT: i32 = 3;
    pub const CLIENT_STREAMING: i32 = 5;
    pub const SERVER_STREAMING: i32 = 6;
}
