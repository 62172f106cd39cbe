// Package objectdata groups the packages that handle the bytes of objects.
//
//   - content compresses and encrypts what a client sends, and reverses that.
//   - compress is the format of compressed content.
//   - stripeio ties written stripes to the commit of their row.
//   - copybody is the body of a copy, or of a file that the gateway produces.
//   - striperefs finds the rows that refer to a stripe, before a daemon frees it.
//   - rewrites copies a version to another erasure code or storage class.
//   - reseal visits all data keys when an encryption key is replaced.
//
// Package s3gw/sse is the format of encrypted content. Erasure coding and disks belong to the daemon.
package objectdata
