//! The calls for recurring schedules. All but [`Client::run_schedule`] are idempotent, so they are retried like calls
//! that change nothing.

use mq_proto::v1;

use crate::{admin::PAGE_SIZE, client::Client, error::ClientError};

impl Client {
    /// Creates a schedule, or replaces the one with its name. An identical schedule keeps its ticks, and a paused one
    /// stays paused, so every replica of an application may call this at startup.
    pub async fn set_schedule(
        &self,
        request: v1::SetScheduleRequest,
    ) -> Result<v1::SetScheduleResponse, ClientError> {
        self.query(request, rpc!(schedule.set_schedule)).await
    }

    /// Lists schedules by name, with their last and next runs. The page fields of `request` are ignored.
    pub async fn list_schedules(
        &self,
        request: v1::ListSchedulesRequest,
    ) -> Result<Vec<v1::ScheduleInfo>, ClientError> {
        let page =
            |page_token| v1::ListSchedulesRequest { page_size: PAGE_SIZE, page_token, ..request.clone() };
        let split = |page: v1::ListSchedulesResponse| (page.schedules, page.next_page_token);
        let endless = "a list of schedules that never ends";
        self.all_pages(endless, usize::MAX, page, rpc!(schedule.list_schedules), split).await
    }

    /// Pauses a schedule. The ticks that pass during the pause never fire.
    pub async fn pause_schedule(&self, name: &str) -> Result<(), ClientError> {
        let request = v1::PauseScheduleRequest { name: name.to_owned(), paused: true };
        self.query(request, rpc!(schedule.pause_schedule)).await.map(drop)
    }

    /// Resumes a paused schedule.
    pub async fn resume_schedule(&self, name: &str) -> Result<(), ClientError> {
        let request = v1::PauseScheduleRequest { name: name.to_owned(), paused: false };
        self.query(request, rpc!(schedule.pause_schedule)).await.map(drop)
    }

    /// Appends the record of a schedule now, even if it is paused. The call is not retried after an unknown outcome,
    /// because that could append the record twice.
    pub async fn run_schedule(&self, name: &str) -> Result<v1::RunScheduleResponse, ClientError> {
        let request = v1::RunScheduleRequest { name: name.to_owned() };
        self.command(request, rpc!(schedule.run_schedule)).await
    }

    /// Deletes a schedule, and returns whether it existed. The records that it has appended stay.
    pub async fn delete_schedule(&self, name: &str) -> Result<bool, ClientError> {
        let request = v1::DeleteScheduleRequest { name: name.to_owned() };
        Ok(self.query(request, rpc!(schedule.delete_schedule)).await?.existed)
    }
}
