// Package differential tests `ashlar import` by comparing what clients see on both sides.
//
// From a seed it fills a source, imports it, changes it, and imports again with --final. Then it
// sends the same requests to both stores, as every identity and anonymously.
//
// A second scenario consolidates two sources into a destination that is in use, with an operator's
// mistakes, killed runs and wrong responses. After each run it checks that nothing of another owner
// has changed, that nothing is more open, and that each difference has a line. At the end, time
// passes for the lifecycle rules of both sides.
//
// MinIO's clock cannot be set. To apply a source's lifecycle rules, the test writes its versions to
// another MinIO with older times (X-Minio-Source-Mtime) and waits for that server's scanner.
//
// With the build tag minio, another scenario sends the same mc commands to MinIO and to a gateway.
// A third sends them the same object requests, with odd keys and MinIO's extensions, and compares the effects.
//
// The tests know nothing of how the import works: they run the command and read its output. A source
// is a gateway of Ashlar, or with the build tag minio a real MinIO. The package has only tests.
package differential
