//! Running ECS tasks: the operations `ListClusters`, `ListTasks` and `DescribeTasks`.

use serde::{Deserialize, de::DeserializeOwned};
use serde_json::{Value, json};

use super::{
    super::{DiscoveryError, PageTokens},
    Api, Tag,
};

/// The version of the ECS API, which is part of the names of its operations.
const VERSION: &str = "AmazonEC2ContainerServiceV20141113";
/// The maximum number of tasks in a request for their descriptions.
const DESCRIBE_TASKS_MAX: usize = 100;

/// The tasks to join.
pub struct Tasks {
    /// `None`: all clusters.
    pub cluster: Option<String>,
    /// `None`: all task definitions.
    pub family: Option<String>,
}

impl Tasks {
    /// The private addresses of the running tasks with a tag.
    pub async fn addresses(&self, api: &Api<'_>, tag: &Tag) -> Result<Vec<String>, DiscoveryError> {
        let clusters = match &self.cluster {
            Some(cluster) => vec![cluster.clone()],
            None => arns(api, "ListClusters", json!({})).await?,
        };
        let mut found = Vec::new();
        for cluster in clusters {
            let mut parameters = json!({"cluster": cluster, "desiredStatus": "RUNNING"});
            if let Some(family) = &self.family {
                parameters["family"] = family.as_str().into();
            }
            for tasks in arns(api, "ListTasks", parameters).await?.chunks(DESCRIBE_TASKS_MAX) {
                let parameters = json!({"cluster": cluster, "tasks": tasks, "include": ["TAGS"]});
                let described: Descriptions = call(api, "DescribeTasks", &parameters).await?;
                found.extend(described.tasks.into_iter().filter(|task| task.has_tag(tag)).filter_map(Task::address));
            }
        }
        Ok(found)
    }
}

async fn call<T: DeserializeOwned>(api: &Api<'_>, operation: &str, parameters: &Value) -> Result<T, DiscoveryError> {
    let target = format!("{VERSION}.{operation}");
    api.send("application/x-amz-json-1.1", Some(&target), &parameters.to_string()).await?.json()
}

/// The ARNs on all pages of an operation.
async fn arns(api: &Api<'_>, operation: &str, mut parameters: Value) -> Result<Vec<String>, DiscoveryError> {
    let mut found = Vec::new();
    let mut pages = PageTokens::default();
    loop {
        let page: Page = call(api, operation, &parameters).await?;
        found.extend(page.arns);
        match pages.next(page.next)? {
            Some(token) => parameters["nextToken"] = token.into(),
            None => return Ok(found),
        }
    }
}

#[derive(Deserialize)]
struct Page {
    #[serde(alias = "clusterArns", alias = "taskArns")]
    arns: Vec<String>,
    #[serde(rename = "nextToken")]
    next: Option<String>,
}

/// The used fields of the descriptions of tasks.
#[derive(Deserialize)]
struct Descriptions {
    tasks: Vec<Task>,
}

#[derive(Deserialize)]
struct Task {
    #[serde(default)]
    tags: Vec<TaskTag>,
    #[serde(default)]
    attachments: Vec<Attachment>,
}

#[derive(Deserialize)]
struct TaskTag {
    key: String,
    value: Option<String>,
}

#[derive(Deserialize)]
struct Attachment {
    #[serde(default)]
    details: Vec<Detail>,
}

#[derive(Deserialize)]
struct Detail {
    name: String,
    value: Option<String>,
}

impl Task {
    fn has_tag(&self, tag: &Tag) -> bool {
        self.tags.iter().any(|own| own.key == tag.key && own.value.as_ref() == Some(&tag.value))
    }

    fn address(self) -> Option<String> {
        let mut details = self.attachments.into_iter().flat_map(|attachment| attachment.details);
        details.find(|detail| detail.name == "privateIPv4Address")?.value
    }
}
