//! Clusters as companies have them: registries, applications, groups of nodes, endpoints, and the way out. `just test-company`.

mod adopt;
mod applications;
mod catalogue;
mod endpoints;
mod groups;
mod links;
mod new_site;
mod real_charts;
mod registries;
mod release;
mod rotation;
mod secrets;
