//! Why a pass could not finish. The next pass tries again.

#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    /// The API server refused a request, or did not answer.
    #[error("{0}")]
    Kubernetes(String),
    /// No node of the cluster answered.
    #[error("{0}")]
    Unreachable(String),
    /// A node answered with an error.
    #[error("{message}")]
    Refused { status: u16, message: String },
    /// The resource can't be carried out before a person changes something.
    #[error("{0}")]
    Invalid(String),
    /// The cluster is still working on a change.
    #[error("{0}")]
    Unfinished(&'static str),
}

impl Error {
    /// The word for a condition and an event.
    pub(crate) fn reason(&self) -> &'static str {
        match self {
            Error::Kubernetes(_) => "KubernetesError",
            Error::Unreachable(_) => "Unreachable",
            Error::Refused { .. } => "Refused",
            Error::Invalid(_) => "Invalid",
            Error::Unfinished(_) => "Waiting",
        }
    }
}
