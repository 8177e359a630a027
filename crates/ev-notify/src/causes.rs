//! Errors as a person needs them. Those of libraries often name only the first cause.

/// An error with all causes that its own text does not name.
pub fn with_causes(error: &dyn std::error::Error) -> String {
    let mut text = error.to_string();
    let mut cause = error.source();
    while let Some(error) = cause {
        let more = error.to_string();
        if !text.contains(&more) {
            text += &format!(": {more}");
        }
        cause = error.source();
    }
    text
}

/// What a server has said, as one line that a terminal can show.
pub fn in_one_line(text: &str) -> String {
    text.replace(char::is_control, " ").split_whitespace().collect::<Vec<_>>().join(" ")
}

/// What to do if TLS has failed because nobody trusts the server's certificate. Empty for other errors.
pub fn advice_on_trust(error: &str) -> &'static str {
    if !error.contains("UnknownIssuer") {
        return "";
    }
    ". If your own CA signed it, name that CA with --authority. Otherwise install or update the package ca-certificates"
}
