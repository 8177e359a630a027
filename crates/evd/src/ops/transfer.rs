//! Operations that bring files into the pool, or take them out.

pub mod conversions;
pub mod exports;
pub mod images;
pub mod library;
