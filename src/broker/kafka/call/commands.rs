//! Changes of the metadata on behalf of a client.

use streambus_metadata::commands::{ClaimRegistryTopic, DerivedCommand};
use streambus_metadata::tables::RegistryTopic;
use streambus_metadata::{Command, Decision, Delta, Refusal};
use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::{ProducerId, TopicId};
use streambus_proto::protection::SCHEMAS_TOPIC;

use super::Call;
use super::names::is_hidden_from_tenants;
use crate::access::{Operation, ResourceName};
use crate::host::{Host, draw_topic_id};

impl<H: Host> Call<H> {
    /// Has the controller decide a command. Returns once every core has the change.
    ///
    /// # Errors
    /// The refusal for the client.
    pub async fn submit(&self, command: Command) -> Decision {
        self.authorize_command(&command)?;
        let change = self.begin_command(&command)?;
        if self.alters_unknown_view(&command) {
            // Another node may just have created it. Without a controller, the command fails too.
            let _ = Box::pin(self.catch_up()).await;
        }
        let stored = self
            .stored_command(command)
            .and_then(|it| self.view_command(it));
        let decision = match stored.and_then(|it| self.pay_mutations(&it).map(|()| it)) {
            Ok(command) => self.submit_stored(command).await,
            Err(refusal) => Err(refusal),
        };
        let decision = decision.map_err(|refusal| self.own_refusal(refusal));
        change.end(
            decision
                .as_ref()
                .map_or_else(|refusal| refusal.code, |_| ErrorCode::None),
        );
        decision
    }

    /// A refusal from another node does not say whether it is the tenant's own. This node has the
    /// controller's metadata by then, so it finds that out by deciding the command itself.
    async fn submit_stored(&self, command: Command) -> Decision {
        let kept = self.conn.tenant.as_ref().map(|_| Box::new(command.clone()));
        self.broker.submit(command).await.map_err(|refusal| {
            let kept = kept.filter(|_| is_hidden_from_tenants(&refusal));
            let again = kept.and_then(|it| self.broker.image(|image| image.dry_run(&it).err()));
            again.filter(|it| it.is_of_tenant).unwrap_or(refusal)
        })
    }

    /// Decides a command like the controller, without changing anything.
    ///
    /// # Errors
    /// The refusal that [`Call::submit`] would return.
    pub fn dry_run(&self, command: &Command) -> Result<Delta, Refusal> {
        self.authorize_command(command)?;
        let command = self.stored_command(command.clone())?;
        let command = self
            .view_command(command)
            .map_err(|refusal| self.own_refusal(refusal))?;
        let judged = self.broker.image(|image| image.dry_run(&command));
        judged.map_err(|refusal| self.own_refusal(refusal))
    }

    /// Waits until this node has all changes so far. A handler that looks up the topics of its
    /// commands calls this first, or it would deny a topic that another node has just created.
    ///
    /// # Errors
    /// The code to refuse the request with: no controller answered.
    pub async fn catch_up(&self) -> Result<(), ErrorCode> {
        if self.broker.image(|image| image.voters().is_empty()) {
            return Ok(());
        }
        let decision = self.broker.submit(Command::Barrier).await;
        decision.map(drop).map_err(|refusal| refusal.code)
    }

    /// Protects a topic `_schemas` before our registry first writes to it.
    ///
    /// # Errors
    /// The code for the registry, which tries again.
    pub async fn claim_for_registry(&self, id: TopicId) -> Result<(), ErrorCode> {
        let is_due = self.conn.principal.is_service()
            && self.broker.image(|image| {
                image
                    .topic_by_id(id)
                    .is_some_and(|topic| topic.own_name() == SCHEMAS_TOPIC)
                    && !image.table::<RegistryTopic>().contains_key(&id)
            });
        if is_due {
            let claimed = self.broker.submit(ClaimRegistryTopic { id }.into()).await;
            claimed.map_err(|_| ErrorCode::RequestTimedOut)?;
        }
        Ok(())
    }

    /// The id for a new topic.
    pub fn draw_topic_id(&self) -> TopicId {
        draw_topic_id(&*self.broker)
    }

    /// An id that no other producer ever gets.
    ///
    /// # Errors
    /// A denial, or the controller's refusal of a new block of ids.
    pub async fn draw_producer_id(&self) -> Result<ProducerId, Refusal> {
        self.authorize_idempotence()
            .map_err(|code| self.denial(code))?;
        self.broker.producer_ids().draw(&*self.broker).await
    }

    /// A command that is not listed here needs the right to change the cluster.
    fn authorize_command(&self, command: &Command) -> Result<(), Refusal> {
        use Operation::{Alter, AlterConfigs, Create, Delete};
        use ResourceName::{Cluster, Group, Topic};
        if !self.is_restricted() {
            return Ok(());
        }
        let allowed = match command {
            Command::CreateTopic { name, .. } => {
                self.authorize_here_or_on_cluster(Create, Topic(name))
            }
            Command::DeleteTopic { id } => self.resolve_with_views(Delete, *id).map(drop),
            Command::CreatePartitions { topic, .. } => self.authorize(Alter, Topic(topic)),
            Command::AlterTopicConfig { topic, .. } => self.authorize(AlterConfigs, Topic(topic)),
            Command::AlterGroupConfig { group, alteration } => self
                .authorize(AlterConfigs, Group(group))
                .and_then(|()| self.authorize_dead_letters(group, alteration)),
            Command::AlterBrokerConfig { .. }
            | Command::Derived(DerivedCommand::AlterSubscription(_)) => {
                self.authorize(AlterConfigs, Cluster)
            }
            Command::Derived(DerivedCommand::CreateMirror(it)) => self
                .authorize(Alter, Cluster)
                .and_then(|()| self.authorize(Create, Topic(&it.name))),
            _ => self.authorize(Alter, Cluster),
        };
        allowed.map_err(|code| self.denial(code))
    }

    /// The refusal for a code of [`Call::authorize`].
    pub fn denial(&self, code: ErrorCode) -> Refusal {
        let user = &self.conn.principal;
        let message = format!("Authorization failed for {user}; `streambus acl explain` shows why");
        Refusal::new(code, message)
    }
}
