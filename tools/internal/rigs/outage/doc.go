// Package outage tests how a cluster serves requests while parts of it are offline.
//
// The tests stop disks, hosts, zones and metadata leaders, and check which
// requests succeed, how long they take, and that no event is lost. The flag
// -zonecut.duration turns TestZoneIsCutOff into a long campaign, and the build tag slowlink adds
// TestSlowLink, in which two servers are joined by a slow line that is cut.
package outage
