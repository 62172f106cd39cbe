// Package limits groups the packages that count and limit what clients use.
//
//   - quotas enforces the quotas of buckets.
//   - usage counts the storage and traffic of accounts, and enforces their quotas.
//   - ratelimit limits requests and bytes per second.
//   - governor paces heavy clients beside light ones.
//   - boundedmap limits the memory of the gateway's caches.
//
// Quotas hold for the whole cluster, whereas each gateway applies the other limits by itself.
package limits
