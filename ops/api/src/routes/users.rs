//! Users that log in with a password.

use axum::response::Response;
use serde::Deserialize;
use streambus_auth::scram::{Hash, ITERATIONS};
use streambus_client::blocking::Client;
use streambus_operations::preview::Preview;
use streambus_operations::results::{Mechanism, User};
use streambus_operations::users;
use streambus_operations::users::Hashing;
use utoipa::ToSchema;
use utoipa_axum::routes;

use super::topics::Deleted;
use crate::Routes;
use crate::page::{Page, Paging};
use crate::rights::Right;
use crate::session::{Body, Names, Params, Session};

pub(super) fn routes() -> Routes {
    Routes::new()
        .routes(routes!(list_users))
        .routes(routes!(get_user, put_user, delete_user))
}

/// The users with a password, including the first admin.
#[utoipa::path(get, path = "/users", tag = "security", params(Paging), responses((status = 200, body = Page<User>)))]
async fn list_users(session: Session, Params(paging): Params<Paging>) -> Response {
    let work = move |client: &mut Client, _: &Session| {
        paging.of(client.describe_users()?.into_iter().map(User::of), |user| {
            user.name.clone()
        })
    };
    session.run(work).await
}

/// A user's mechanisms.
#[utoipa::path(get, path = "/users/{user}", tag = "security", responses((status = 200, body = User)))]
async fn get_user(session: Session, Names(name): Names<String>) -> Response {
    session
        .run(move |client, _| Ok(User::of(users::find(client, &name)?)))
        .await
}

#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct NewPassword {
    #[schema(min_length = 1, format = Password)]
    password: String,
    /// The default is both. The user loses any other.
    mechanisms: Option<Vec<Mechanism>>,
    /// The rounds of the hash. The default is 4096.
    #[schema(minimum = 4096, maximum = 16384)]
    iterations: Option<u32>,
}

impl NewPassword {
    fn hashing(&self) -> Hashing {
        let is_asked = |hash: &Hash| {
            self.mechanisms
                .as_ref()
                .is_none_or(|all| all.contains(&Mechanism::of(*hash)))
        };
        Hashing {
            hashes: Hash::ALL.into_iter().filter(is_asked).collect(),
            iterations: self.iterations.unwrap_or(*ITERATIONS.start()),
        }
    }
}

/// Create a user, or replace a user's password.
#[utoipa::path(put, path = "/users/{user}", tag = "security", request_body = NewPassword, responses((status = 200, body = User)))]
async fn put_user(
    session: Session,
    Names(name): Names<String>,
    Body(new): Body<NewPassword>,
) -> Response {
    let work = move |client: &mut Client, session: &Session| {
        Right::ADMIN.require(client)?;
        let user = users::put(
            client,
            &name,
            &new.password,
            &new.hashing(),
            session.dry_run,
        )?;
        let mut user = User::of(user);
        user.dry_run = Some(session.dry_run);
        Ok(user)
    };
    session.run(work).await
}

/// Delete a user. The user's ACLs stay.
#[utoipa::path(delete, path = "/users/{user}", tag = "security", responses((status = 200, body = Deleted)))]
async fn delete_user(session: Session, Names(name): Names<String>) -> Response {
    let work = move |client: &mut Client, session: &Session| {
        Right::ADMIN.require(client)?;
        users::delete(client, &name, session.dry_run)?;
        Ok(Deleted {
            dry_run: session.dry_run,
            preview: session.preview(|| Preview::of_user_deletion(client, &name)),
            name,
        })
    };
    session.run(work).await
}
