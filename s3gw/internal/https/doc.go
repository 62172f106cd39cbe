// Package https groups the packages of the gateway's TLS listeners.
//
//   - certfile loads the certificate, and reloads it after a renewal.
//   - tlsgather sends and receives many TLS records with one system call.
//
// TLS between the services is in placement/pki. Package s3gw/trust has the CAs of the servers that a gateway
// calls.
package https
