// Package durability computes how likely it is that an object is lost within a year.
//
// A number of nines means nothing without what went into it: everything is an argument
// here, and whoever prints a result prints those too. Nothing is measured or read.
//
// Disks die independently at a rate L a year. A piece is gone while its disk is being
// repaired, for the fraction u = L × repair time of the time, and it may have rotted since
// the last scrub with the chance q. A stripe of n = k+m pieces is lost when a disk dies
// while m others are gone:
//
//	P(a year) = n × (n-1) × … × k / m! × L × (u + q)^m
//
// That is the solution of the birth-death chain of missing pieces, all of which are repaired
// at the same time, as long as u is small; for a large one it is too pessimistic. A zone that is
// destroyed leaves a stripe with fewer pieces for a while, to which the same applies.
package durability

import (
	"math"
	"time"

	"ashlar"
)

const (
	// Year has 8766 hours.
	Year = 8766 * time.Hour
	// errorsPerDiskDay are unreadable sectors: 3.45 % of 1.5 million disks had some within
	// 32 months (Bairavasundaram et al., 2007), most of them fewer than 50; 25 are assumed.
	errorsPerDiskDay = 0.0345 / (32 * 30.4) * 25
)

// Disks says how disks fail and how they are repaired.
type Disks struct {
	// FailureRate is the share of disks that die in a year.
	FailureRate float64
	// Repair is the time from the death of a disk until its pieces are on others.
	Repair time.Duration
	// Rotten is the chance that a piece has rotted unseen (Rotten).
	Rotten float64
}

// Rotten is the chance that a piece on a disk has rotted since it was verified.
func Rotten(pieceBytes, diskBytes uint64, age time.Duration) float64 {
	if diskBytes == 0 {
		return 0
	}
	return errorsPerDiskDay * age.Hours() / 24 * float64(pieceBytes) / float64(diskBytes)
}

// rate is that of an exponential law with the failure rate after a year.
func (d Disks) rate() float64 { return -math.Log1p(-d.FailureRate) }

// loss is the rate a year at which stripes are lost of which n pieces are there and that
// can lose m.
func (d Disks) loss(n, m int) float64 {
	rate := d.rate()
	gone := rate*float64(d.Repair)/float64(Year) + d.Rotten
	p := rate * float64(n)
	for i := 1; i <= m; i++ {
		p *= float64(n-i) / float64(i) * gone
	}
	return p
}

// Independent is the chance that a stripe is lost within a year because disks die, each by
// itself, on different hosts.
func (d Disks) Independent(code ashlar.Code) float64 {
	return min(1, d.loss(code.Pieces(), int(code.M)))
}

// Zones says how zones are destroyed.
type Zones struct {
	// LossRate is the chance that a given one is destroyed within a year.
	LossRate float64
	// Repair is the time until its pieces are elsewhere.
	Repair time.Duration
}

// ZoneLost is the chance that a stripe is lost within a year because a zone is destroyed.
// Pieces are those that it has in each zone.
func (d Disks) ZoneLost(code ashlar.Code, pieces []int, z Zones) (p float64) {
	for _, lost := range pieces {
		left := int(code.M) - lost
		if left < 0 {
			p += z.LossRate
			continue
		}
		p += z.LossRate * min(1, d.loss(code.Pieces()-lost, left)*float64(z.Repair)/float64(Year))
	}
	return min(1, p)
}

// Nines are those of the chance that nothing is lost: 0.999 has three.
func Nines(loss float64) float64 { return -math.Log10(loss) }

// RepairTime is how long the pieces of a disk take to be rebuilt: the grace period until it is marked
// out, and then its bytes at a rate.
func RepairTime(grace time.Duration, bytes, bytesPerSecond uint64) time.Duration {
	const longest = 1 << 62 // the conversion of a larger float is undefined
	return ashlar.SumDurations(grace, time.Duration(min(float64(bytes)/float64(max(bytesPerSecond, 1))*float64(time.Second), longest)))
}
