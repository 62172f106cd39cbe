// Package buckets groups the packages that maintain whole buckets.
//
//   - catalog creates, changes, caches and deletes the records of buckets.
//   - expiry carries out lifecycle rules.
//   - split splits, moves and merges bucket partitions.
//
// Package s3gw/store calls them. Package s3gw/lifecycle computes when a rule is due.
package buckets
