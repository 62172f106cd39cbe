// Package audit groups the packages that keep the audit log.
//
//   - auditlog chains the records, archives them in the audit bucket, and reads them back.
//   - auditexport pauses replication and other exports of that bucket until an auditor agrees.
//
// Package s3gw/audit defines the records, and commits them with the changes that they describe.
package audit
