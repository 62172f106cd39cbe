// Package devparams has the fixed sizes and names of a dev cluster.
//
// Package dev builds a cluster from these values. The test rigs read them to
// choose object sizes on both sides of each boundary. They are here rather than
// in package dev so that they can change between releases.
package devparams

import "ashlar"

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
