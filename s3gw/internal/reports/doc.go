// Package reports groups the packages in which a gateway reports on its work.
//
//   - accesslog formats and batches the access logs of buckets.
//   - delivery writes access logs and inventories to their destination buckets.
//   - gatewaymetrics defines the Prometheus metrics.
//
// Package s3gw/inventory produces the inventories, and s3gw/trace the live trace of requests.
package reports
