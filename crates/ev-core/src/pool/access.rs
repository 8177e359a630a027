//! Who gets in: users, tokens, second factors, keys, certificates, labels and the marks of the audit trail.

pub(super) mod audit;

pub(super) mod labels;

pub(super) mod web;

pub(super) mod exposed;

pub(super) mod keys;

pub(super) mod second_factor;

pub(super) mod tokens;

pub(super) mod users;
