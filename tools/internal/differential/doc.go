// Package differential tests `ashlar import` by comparing what clients see on both sides.
//
// From a seed it fills a source, imports it, changes it, and imports again with --final. Then it
// sends the same requests to both stores, as every identity and anonymously. It knows nothing of how
// the import works: it runs the command and reads its output. The source is a gateway of Ashlar, or
// with the build tag minio a real MinIO. The package has only tests.
package differential
