// Package standby groups the packages that keep a whole cluster as a standby for another.
//
//   - sitesync is the protocol between the two sites: it sends the changes, and switches the roles.
//   - sitestore reads, writes and merges the buckets and versions that are sent.
//   - writegate rejects the writes that a site's role forbids, and logs the others for sending.
//
// Begin with the safety rules in the comment of sitesync. The commands are in tools/internal/gateway/sites.
package standby
