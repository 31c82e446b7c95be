//! Making a unit whole: its volumes, its image, its holder, its container. Whatever is there already is kept.

use bollard::models::ContainerCreateBody;
use bollard::query_parameters::CreateContainerOptions;

use super::body;
use super::container::{Container, Phase};
use super::engine::EngineError;
use super::hold_image::HoldImage;
use super::labels::Role;
use super::shared::Job;
use super::trouble::Trouble;
use super::{leftovers, logging};

impl Job {
    /// Until everything is there that a start needs.
    pub(super) async fn create(self) -> Result<(), Trouble> {
        self.when_there(Job::create_once).await
    }

    async fn create_once(self) -> Result<(), Trouble> {
        let engine = &self.spec.engine;
        if self.spec.image.is_empty() {
            return Err(Trouble::new("no image is set: runtime docker requires an image"));
        }
        let is_wanted_new = engine.pull == "always" || self.spec.labels.iter().any(|label| label == PULL_ALWAYS);
        // One that only needs its network namespace again does not need its registry.
        if is_wanted_new && !self.has_unit() {
            self.pull_newest().await?;
            self.say("creating the container");
        }
        self.require_bind_sources().await?;
        self.make_volumes().await?;
        self.place_files().await?;
        if self.spec.network_mode != "managed" {
            return self.put_unit(false).await;
        }
        if self.uses_gate() {
            self.put_unit(true).await?;
            // The namespace exists only while the gate runs.
            return self.start().await;
        }
        let holder = self.record().and_then(|record| record.holder).filter(Container::stays);
        // By the kernel's word: the engine's may be from before it was away.
        let (id, lives) = match holder {
            Some(holder) => (holder.id.clone(), holder.lives()),
            None => {
                self.remove_unit_of_another_holder().await?;
                (self.create_holder().await?, false)
            }
        };
        // It has to run only when the other starts.
        let (holder, unit) = tokio::join!(self.start_holder(id, lives), self.put_unit(false));
        unit.and(holder)
    }

    fn has_unit(&self) -> bool {
        self.record().and_then(|record| record.unit).is_some_and(|unit| unit.stays())
    }

    /// The engine binds a container to the id of its holder: with another one of the same name it never starts.
    async fn remove_unit_of_another_holder(&self) -> Result<(), Trouble> {
        match self.record().and_then(|record| record.unit).filter(|unit| !unit.lives()) {
            Some(unit) => {
                self.shared.remove_container(&unit.id).await.map_err(Trouble::of("remove the leftover container"))
            }
            None => Ok(()),
        }
    }

    /// Running, and so with a network namespace.
    async fn start_holder(&self, id: String, lives: bool) -> Result<(), Trouble> {
        if !lives {
            let _place = self.shared.place().await;
            self.shared
                .change(|docker| async move { docker.start_container(&id, None).await.map(|_| id) })
                .await
                .map_err(Trouble::of("start the holder container"))?;
        }
        self.look_at(Role::Holder).await
    }

    async fn create_holder(&self) -> Result<String, Trouble> {
        let body = body::holder(&self.spec, &self.shared.owner, HoldImage::name());
        let created = match self.create_container(Role::Holder, body.clone()).await {
            Err(error) if is_image_missing(&error) => {
                let _alone = self.shared.importing.lock().await;
                HoldImage::import(&self.shared.engine).await.map_err(Trouble::of("import the holder image"))?;
                self.create_container(Role::Holder, body).await
            }
            created => created,
        };
        created.map_err(Trouble::of("create the holder container"))
    }

    async fn put_unit(&self, has_gate: bool) -> Result<(), Trouble> {
        match self.record().and_then(|record| record.unit) {
            Some(unit) if unit.phase == Phase::Dead => {
                self.shared.remove_container(&unit.id).await.map_err(Trouble::of("remove the leftover container"))?;
            }
            Some(_) => return Ok(()),
            None => {}
        }
        self.ensure_other_images().await?;
        let created = match self.create_container(Role::Unit, self.unit_body(has_gate).await?).await {
            Err(error) if is_image_missing(&error) => {
                self.pull_missing().await?;
                self.say("creating the container");
                self.create_container(Role::Unit, self.unit_body(has_gate).await?).await
            }
            created => created,
        };
        let id = created.map_err(|error| self.refused(error))?;
        self.shared.record_new_container(&id).await.map_err(Trouble::of("inspect the container's volumes"))?;
        if let Err(trouble) = self.create_pre_start(&id).await {
            // With the container there, the creation would not be repeated.
            let _ = self.shared.remove_container(&id).await;
            return Err(trouble);
        }
        self.look_at(Role::Unit).await
    }

    /// An empty command is the image's to the engine, unless it is told the image's entrypoint by us.
    async fn unit_body(&self, has_gate: bool) -> Result<ContainerCreateBody, Trouble> {
        let mut body = body::unit(&self.spec, &self.shared.owner);
        if self.spec.engine.clear_command && self.spec.command.is_empty() && body.entrypoint.is_none() {
            body.entrypoint = self.entrypoint_of_image().await?;
        }
        self.inherit_volumes(&mut body).await?;
        let daemon = self.shared.daemon_log_config().await?;
        body.host_config.get_or_insert_default().log_config = Some(logging::config(&self.spec.engine, &daemon));
        self.join_gated_primary(&mut body);
        if has_gate {
            self.add_gate(&mut body).await?;
        }
        Ok(body)
    }

    async fn look_at(&self, role: Role) -> Result<(), Trouble> {
        let name = role.container_name(&self.spec.name);
        self.shared.look(&name).await.map_err(Trouble::of(format!("inspect {name}")))?;
        Ok(())
    }

    /// Returns its id. A container of ours that is left over under the name makes way.
    async fn create_container(&self, role: Role, mut body: ContainerCreateBody) -> Result<String, EngineError> {
        body.labels.get_or_insert_default().extend(self.shared.kept.path.parent().map(leftovers::label));
        let name = role.container_name(&self.spec.name);
        let platform = if role == Role::Unit { self.spec.engine.platform.clone() } else { String::new() };
        let options = CreateContainerOptions { name: Some(name.clone()), platform };
        let _place = self.shared.place().await;
        let create = |body: ContainerCreateBody| {
            let options = Some(options.clone());
            self.shared.change(|docker| async move { docker.create_container(options, body).await })
        };
        match create(body.clone()).await {
            Ok(created) => Ok(created.id),
            Err(error) if error.is_conflict() => {
                self.make_way(&name, error).await?;
                create(body).await.map(|created| created.id)
            }
            Err(error) => Err(error),
        }
    }

    /// Removes what has the name, if it is ours.
    async fn make_way(&self, name: &str, conflict: EngineError) -> Result<(), EngineError> {
        match self.shared.look(name).await? {
            Some(ours) => self.shared.remove_container(&ours.id).await,
            None => Err(match conflict {
                EngineError::Refused { code, words } => EngineError::Refused {
                    code,
                    words: format!(
                        "{words} Remuda does not manage that container: rename it (`docker rename {name} NAME`) \
                         or remove it (`docker rm {name}`)"
                    ),
                },
                other => other,
            }),
        }
    }

    /// With what to do about it, where that is known.
    fn refused(&self, error: EngineError) -> Trouble {
        let trouble = Trouble::from(error);
        let words = &trouble.words;
        let cure = match () {
            () if words.contains("bind source path does not exist") => {
                "; create the path on this host, or mount a different one"
            }
            () if words.contains("no space left") => "; check disk usage with `docker system df`",
            () => "",
        };
        Trouble { words: format!("create the container from {}: {words}{cure}", self.spec.image), ..trouble }
    }
}

/// What Rancher's users write for `pull: always`.
const PULL_ALWAYS: &str = "io.rancher.container.pull_image=always";

fn is_image_missing(error: &EngineError) -> bool {
    let EngineError::Refused { code: 404, words } = error else { return false };
    // The engine may have the image for another platform.
    ["no such image", "the specified platform"].iter().any(|sign| words.to_ascii_lowercase().contains(sign))
}
