//! Does nothing. Cargo gives dependencies the features that tests need only if it builds a test or an example. So a build that names
//! this example makes the same crates as a build of the tests, and neither build repeats the other one's work.

fn main() {}
