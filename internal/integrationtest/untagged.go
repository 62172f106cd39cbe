//go:build !integration

package integrationtest

const tagged = false
