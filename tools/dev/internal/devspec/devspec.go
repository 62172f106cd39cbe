// Package devspec describes the hosts, disks and stripes of a dev cluster.
//
// Package dev builds a cluster from these values. The test packages next to this
// one read them to find the files of a disk, and to choose object sizes on both
// sides of each boundary. They are here rather than in package dev so that they
// can change between releases.
package devspec

import "ashlar"

// Host is one host of the layout.
type Host struct {
	Name, Zone string
	Disks      []Disk
}

// Disk is one disk of a host. Path is a device or a file; 0 bytes are Config.DiskBytes.
type Disk struct {
	Name, Path string
	Bytes      int64
}

const (
	// SmallMax is the size of the largest object that is stored as copies.
	SmallMax = 128 << 10
	// StripeBytes is the length of a full stripe.
	StripeBytes = 8 << 20
	// DiskBytesMin is the size of the smallest disk.
	DiskBytesMin = 64 * ashlar.MiB
	// HostBufferBytes limits the request bodies in flight in one host.
	HostBufferBytes = 256 * ashlar.MiB
	// WebhookName names the event target of Config.Webhook.
	WebhookName = "dev"
)
