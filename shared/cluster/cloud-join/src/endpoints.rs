//! The addresses of the clouds' services. Tests replace all of them.

use std::{
    net::{Ipv4Addr, SocketAddr},
    path::PathBuf,
};

/// The domains of AWS for regions with these prefixes (botocore, `botocore/data/partitions.json`).
const AWS_DOMAINS: [(&str, &str); 6] = [
    ("cn-", "amazonaws.com.cn"),
    ("eusc-", "amazonaws.eu"),
    ("eu-isoe-", "cloud.adc-e.uk"),
    ("us-iso-", "c2s.ic.gov"),
    ("us-isob-", "sc2s.sgov.gov"),
    ("us-isof-", "csp.hci.ic.gov"),
];
/// The domain of all other regions.
const AWS_DOMAIN: &str = "amazonaws.com";

/// The URLs have no slash at the end.
pub struct Endpoints {
    /// The metadata service of instances, for AWS, Azure and OpenStack.
    pub metadata: String,
    /// The service for the credentials of ECS containers.
    pub aws_container: String,
    /// The API of the AWS service `SERVICE` in the region `REGION`, which is in the domain `DOMAIN`.
    pub aws: String,
    /// The metadata service of Google's instances.
    pub google_metadata: String,
    /// The service for Google's access tokens.
    pub google_token: String,
    /// The Compute Engine API.
    pub google_compute: String,
    /// The Microsoft identity platform.
    pub azure_login: String,
    /// The Azure Resource Manager.
    pub azure_management: String,
    /// The DigitalOcean API.
    pub digitalocean: String,
    /// A Kubernetes service account: the files `token` and `ca.crt`.
    pub service_account: PathBuf,
    /// The multicast group of mDNS (RFC 6762, section 3).
    pub mdns: SocketAddr,
}

impl Default for Endpoints {
    fn default() -> Self {
        Self {
            metadata: "http://169.254.169.254".into(),
            aws_container: "http://169.254.170.2".into(),
            aws: "https://SERVICE.REGION.DOMAIN".into(),
            google_metadata: "http://metadata.google.internal".into(),
            google_token: "https://oauth2.googleapis.com/token".into(),
            google_compute: "https://compute.googleapis.com".into(),
            azure_login: "https://login.microsoftonline.com".into(),
            azure_management: "https://management.azure.com".into(),
            digitalocean: "https://api.digitalocean.com".into(),
            service_account: "/var/run/secrets/kubernetes.io/serviceaccount".into(),
            mdns: (Ipv4Addr::new(224, 0, 0, 251), 5353).into(),
        }
    }
}

impl Endpoints {
    /// The URL of an AWS service in a region.
    pub fn aws(&self, service: &str, region: &str) -> String {
        let domain = AWS_DOMAINS.iter().find(|(prefix, _)| region.starts_with(prefix));
        let domain = domain.map_or(AWS_DOMAIN, |(_, domain)| domain);
        self.aws.replace("SERVICE", service).replace("REGION", region).replace("DOMAIN", domain)
    }

    /// All services at one URL.
    #[cfg(test)]
    pub fn at(url: &str) -> Self {
        let url = || url.to_owned();
        Self {
            metadata: url(),
            aws_container: url(),
            aws: url(),
            google_metadata: url(),
            google_token: url(),
            google_compute: url(),
            azure_login: url(),
            azure_management: url(),
            digitalocean: url(),
            service_account: "/nonexistent".into(),
            // No query can be sent to this port.
            mdns: (Ipv4Addr::LOCALHOST, 0).into(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn aws_regions() {
        for (region, expected) in [
            ("eu-west-1", "https://ec2.eu-west-1.amazonaws.com"),
            ("us-gov-west-1", "https://ec2.us-gov-west-1.amazonaws.com"),
            ("cn-north-1", "https://ec2.cn-north-1.amazonaws.com.cn"),
            ("eusc-de-east-1", "https://ec2.eusc-de-east-1.amazonaws.eu"),
            ("us-isob-east-1", "https://ec2.us-isob-east-1.sc2s.sgov.gov"),
        ] {
            assert_eq!(Endpoints::default().aws("ec2", region), expected);
        }
    }
}
