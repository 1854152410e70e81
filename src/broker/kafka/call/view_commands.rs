//! Turns a client's commands about topics into those about views, and checks the rights that views
//! add: whoever creates a view or changes one must be allowed to read its base.

use streambus_metadata::commands::{AlterView, CreateView};
use streambus_metadata::tables::views::{ViewOwner, internal_name};
use streambus_metadata::{Alteration, Command, ConfigOp, Layout, Refusal, topic_name};
use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::TopicId;
use streambus_proto::tenant::{joined, split};
use streambus_settings::topics;
use streambus_settings::views::{OF, OWNER, OWNER_ADDRESS, OWNER_DELETED, is_setting};

use super::Call;
use super::views::Resolved;
use crate::access::Operation::{Alter, Create, Read};
use crate::access::ResourceName::{Cluster, Topic};
use crate::host::Host;

impl<H: Host> Call<H> {
    /// The command for the controller. `command` has stored names, and stays as it is unless it
    /// creates or alters a view.
    ///
    /// # Errors
    /// The refusal for the client.
    pub(super) fn view_command(&self, command: Command) -> Result<Command, Refusal> {
        match command {
            Command::CreateTopic {
                name,
                id,
                layout,
                configs,
            } if configs.iter().any(|(setting, _)| setting == OF) => {
                let creation = self.uncleared().view_creation(name, id, &layout, configs);
                creation.map(Command::from)
            }
            Command::AlterTopicConfig { topic, alteration } => {
                let found = self
                    .broker
                    .image(|image| image.topic_or_view(&topic).map(Resolved::from));
                match found.filter(|found| found.view().is_some()) {
                    Some(view) => {
                        let change = self.uncleared().view_alteration(&view, alteration);
                        change.map(Command::from)
                    }
                    None => Ok(Command::AlterTopicConfig { topic, alteration }),
                }
            }
            other => Ok(other),
        }
    }

    /// Whether a command alters a view that this node does not know yet.
    pub(super) fn alters_unknown_view(&self, command: &Command) -> bool {
        let Command::AlterTopicConfig { topic, alteration } = command else {
            return false;
        };
        let names_view_setting = match alteration {
            Alteration::Replace(pairs) => pairs.iter().any(|(name, _)| is_setting(name)),
            Alteration::Edit(edits) => edits.iter().any(|edit| is_setting(&edit.name)),
        };
        names_view_setting && self.find_view(topic.as_str().into()).is_none()
    }

    /// The right to create topics in the whole cluster must not stand for a right on the base.
    fn uncleared(&self) -> Call<H> {
        let mut call = self.clone();
        call.is_cleared = false;
        call
    }

    fn view_creation(
        &self,
        name: String,
        id: TopicId,
        layout: &Layout,
        configs: Vec<(String, Option<String>)>,
    ) -> Result<CreateView, Refusal> {
        let Layout::Auto {
            partitions,
            replication_factor,
        } = *layout
        else {
            let message = "a view has the replicas of its base; leave the assignment out";
            return Err(Refusal::new(ErrorCode::InvalidReplicaAssignment, message));
        };
        let mut filter = Alteration::Replace(configs);
        let given = GivenValues::take(&mut filter)?;
        let own_base = given.base.as_deref().unwrap_or_default();
        topic_name::check(own_base).map_err(|why| invalid(format!("{OF} is refused: {why}")))?;
        let tenant = split(&name).map(|(tenant, _)| tenant);
        let base = tenant.map_or_else(|| own_base.to_owned(), |id| joined(id, own_base));
        let is_in_tenant = self.conn.tenant.is_some();
        self.authorize_base(if is_in_tenant {
            own_base
        } else {
            base.as_str()
        })?;
        let audit_topic = &self.broker.config().audit.topic;
        if [&name, &base].contains(&audit_topic) {
            return Err(internal_name(audit_topic));
        }
        let owner = match self.named_owner(&given, None, tenant)? {
            Some(owner) => owner,
            None => self.caller_as_owner(tenant).ok_or_else(|| {
                invalid(format!(
                    "the owner of a view must be a user of its tenant; set {OWNER}"
                ))
            })?,
        };
        let Alteration::Replace(configs) = filter else {
            unreachable!("taking values keeps the kind of an alteration");
        };
        Ok(CreateView {
            name,
            id,
            base,
            partitions,
            replication_factor,
            owner,
            configs,
            is_owner_deleted: given.is_owner_deleted == Some(true),
            is_by_link: self.is_link(),
        })
    }

    fn view_alteration(
        &self,
        view: &Resolved,
        mut alteration: Alteration,
    ) -> Result<AlterView, Refusal> {
        let base = view.base();
        self.authorize_here_or_on_cluster(Create, Topic(self.resolved_name(view)))
            .map_err(|code| self.denial(code))?;
        self.authorize_base(self.name_of(base))?;
        let deletes_base = deletes(&alteration, OF);
        let given = GivenValues::take(&mut alteration)?;
        let is_other = |named: &String| named != base.own_name();
        if deletes_base || given.base.as_ref().is_some_and(is_other) {
            return Err(invalid(format!(
                "{OF} is set only at the creation of a view; create another view"
            )));
        }
        let present = view.view().map(|view| &view.owner);
        let owner = self.named_owner(&given, present, base.tenant())?;
        // To let a deleted user's ACLs count again is like naming that user.
        if given.is_owner_deleted == Some(false)
            && let Some(revived) = owner.as_ref().or(present)
        {
            self.authorize_naming(revived, base.tenant())?;
        }
        Ok(AlterView {
            id: view.id(),
            alteration,
            owner,
            is_owner_deleted: given.is_owner_deleted,
            is_by_link: self.is_link(),
        })
    }

    /// Links are the only service that creates or changes views.
    fn is_link(&self) -> bool {
        self.conn.principal.is_service()
    }

    /// This comes before any look-up, so that a denied client does not learn whether a base exists.
    fn authorize_base(&self, base: &str) -> Result<(), Refusal> {
        self.authorize(Read, Topic(base)).map_err(|code| {
            let denial = self.denial(code).message;
            let message = format!("a view needs the right to read its base. {denial}");
            Refusal::new(code, message)
        })
    }

    /// The caller, unless it is no user of this tenant.
    fn caller_as_owner(&self, tenant: Option<&str>) -> Option<ViewOwner> {
        let principal = &self.conn.principal;
        // A user may have the name of a service, or of an operator who visits the tenant.
        let is_no_user = principal.is_service() || self.conn.is_visitor;
        let is_stranger = is_no_user && self.broker.config().security.authorize;
        (principal.tenant() == tenant && !is_stranger)
            .then(|| ViewOwner::new(principal.name(), self.conn.peer.ip()))
    }

    /// The new owner that the settings name.
    fn named_owner(
        &self,
        given: &GivenValues,
        present: Option<&ViewOwner>,
        tenant: Option<&str>,
    ) -> Result<Option<ViewOwner>, Refusal> {
        let Some(user) = &given.owner else {
            return match given.owner_address {
                None => Ok(None),
                Some(_) => Err(invalid(format!("{OWNER_ADDRESS} needs {OWNER} too"))),
            };
        };
        let own_address = self.conn.peer.ip().to_string();
        let address = given.owner_address.as_ref().unwrap_or(&own_address);
        let owner = ViewOwner::parse(user, address)?;
        let is_unchanged = present.is_some_and(|present| match given.owner_address {
            Some(_) => *present == owner,
            None => present.user == owner.user,
        });
        if is_unchanged {
            return Ok(None);
        }
        self.authorize_naming(&owner, tenant)?;
        Ok(Some(owner))
    }

    /// To name another owner than itself, a client needs the right with which it could also give
    /// itself that user's ACLs.
    fn authorize_naming(&self, owner: &ViewOwner, tenant: Option<&str>) -> Result<(), Refusal> {
        if self.caller_as_owner(tenant).as_ref() == Some(owner) {
            return Ok(());
        }
        self.authorize(Alter, Cluster).map_err(|code| {
            let message = format!(
                "only a user who may alter the cluster names another {OWNER} or {OWNER_ADDRESS}, or resets {OWNER_DELETED}"
            );
            Refusal::new(code, message)
        })
    }
}

/// The values that a client has given for the settings that are no part of the filter.
struct GivenValues {
    base: Option<String>,
    owner: Option<String>,
    owner_address: Option<String>,
    is_owner_deleted: Option<bool>,
}

impl GivenValues {
    /// Takes them out of an alteration. Deleting the owner changes nothing: a view always has one.
    fn take(alteration: &mut Alteration) -> Result<GivenValues, Refusal> {
        let resets_mark = deletes(alteration, OWNER_DELETED);
        let is_owner_deleted = match take_value(alteration, OWNER_DELETED)? {
            Some(value) => {
                topics::check(OWNER_DELETED, &value)?;
                Some(value.eq_ignore_ascii_case("true"))
            }
            None => resets_mark.then_some(false),
        };
        Ok(GivenValues {
            base: take_value(alteration, OF)?,
            owner: take_value(alteration, OWNER)?,
            owner_address: take_value(alteration, OWNER_ADDRESS)?,
            is_owner_deleted,
        })
    }
}

/// Whether the client asks to delete a setting. A replacement that leaves it out does not.
fn deletes(alteration: &Alteration, name: &str) -> bool {
    matches!(alteration, Alteration::Edit(_)) && alteration.removes(name)
}

fn take_value(alteration: &mut Alteration, name: &str) -> Result<Option<String>, Refusal> {
    let taken: Vec<(ConfigOp, Option<String>)> = match alteration {
        Alteration::Replace(pairs) => {
            let taken = pairs.extract_if(.., |(setting, _)| setting == name);
            taken.map(|(_, value)| (ConfigOp::Set, value)).collect()
        }
        Alteration::Edit(edits) => {
            let taken = edits.extract_if(.., |edit| edit.name == name);
            taken.map(|edit| (edit.op, edit.value)).collect()
        }
    };
    match &taken[..] {
        [] | [(ConfigOp::Delete, _)] => Ok(None),
        [(ConfigOp::Set, Some(value))] => Ok(Some(value.trim().to_owned())),
        _ => Err(invalid(format!("{name} takes one value; set it once"))),
    }
}

fn invalid(message: String) -> Refusal {
    Refusal::new(ErrorCode::InvalidConfig, message)
}
