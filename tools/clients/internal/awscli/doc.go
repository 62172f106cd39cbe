// Package awscli holds the test that runs the aws-cli checks of tools/clients against a
// dev cluster. It has no code of its own.
//
// aws-cli starts an interpreter for each command, and needs about as long as all other
// clients together. In a package of its own it runs beside them, and each of the two
// packages stays well within the time that `go test` allows.
package awscli
