// Package race says whether the program was built with the race detector.
//
// The detector sees only Go's own memory, and of system calls only plain reads and writes. Code that
// uses other memory or calls asks this package, and shows the detector what it would miss.
//
// Enabled is a constant, so the binary that ships contains none of that code, and needs no cgo.
package race
