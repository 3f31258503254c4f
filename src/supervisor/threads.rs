//! Supervision of the threads that the parts of a member start through `env`.

use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::Arc;

use futures::future::BoxFuture;

use super::registry::{Supervisor, message_of};
use super::tasks::{Supervised, Task};
use crate::env::{Tasks, Work};

impl Supervisor {
    /// Returns `tasks`, whose threads report their panics to this supervisor.
    pub(crate) fn threads(&self, tasks: Arc<dyn Tasks>) -> Arc<dyn Tasks> {
        Arc::new(SupervisedThreads { supervisor: self.clone(), tasks })
    }
}

#[derive(Debug)]
struct SupervisedThreads {
    supervisor: Supervisor,
    tasks: Arc<dyn Tasks>,
}

impl Tasks for SupervisedThreads {
    fn drive(&self, name: &'static str, work: Box<dyn Work>) -> BoxFuture<'static, ()> {
        let task = Task::ALL.iter().copied().find(|task| Supervised::from(*task).name() == name);
        debug_assert!(task.is_some(), "the thread {name} is not in the list of tasks");
        let (supervisor, task) = (self.supervisor.clone(), task.unwrap_or(Task::Job));
        self.tasks.drive(name, Box::new(SupervisedWork { supervisor, task, work }))
    }

    /// The panic of a job continues in the task that waits for it.
    fn blocking(&self, job: Box<dyn FnOnce() + Send>) -> BoxFuture<'static, ()> {
        self.tasks.blocking(job)
    }

    fn has_threads(&self) -> bool {
        self.tasks.has_threads()
    }
}

struct SupervisedWork {
    supervisor: Supervisor,
    task: Task,
    work: Box<dyn Work>,
}

impl Work for SupervisedWork {
    fn wait(&mut self) -> BoxFuture<'_, bool> {
        Box::pin(async { self.supervisor.guard(self.task.into(), self.work.wait()).await == Some(true) })
    }

    fn step(&mut self) {
        if let Err(payload) = catch_unwind(AssertUnwindSafe(|| self.work.step())) {
            self.supervisor.note_panic(self.task.into(), message_of(&*payload));
            resume_unwind(payload);
        }
    }

    fn is_brief(&self) -> bool {
        self.work.is_brief()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::env::tasks::Threads;

    struct Broken;

    impl Work for Broken {
        fn wait(&mut self) -> BoxFuture<'_, bool> {
            Box::pin(async { true })
        }

        fn step(&mut self) {
            panic!("on purpose");
        }
    }

    #[tokio::test]
    async fn a_panic_in_a_step_of_a_real_thread_is_reported() {
        let supervisor = Supervisor::default();
        supervisor.threads(Arc::new(Threads)).drive("engine", Box::new(Broken)).await;
        let failure = futures::FutureExt::now_or_never(supervisor.failed());
        assert_eq!(failure.as_deref(), Some("the task engine has panicked: on purpose"));
    }
}
