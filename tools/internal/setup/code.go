package setup

import (
	"fmt"

	"ashlar"
	"ashlar/tools/internal/cli/ui"
)

// Shape is a cluster of servers that have the same number of disks.
type Shape struct{ Servers, Disks int }

// Propose returns the most economical of the usual erasure codes with which reads and writes
// continue after the loss of a server or, with fewer than three servers, of a disk.
func (s Shape) Propose() ashlar.Code {
	all := s.Servers * s.Disks
	for _, code := range []ashlar.Code{{K: 8, M: 4}, {K: 4, M: 2}, {K: 2, M: 2}} {
		var fits bool
		switch s.Servers {
		case 1: // 8+4 only with a disk to rebuild on
			fits = all > code.Pieces() || all == code.Pieces() && code.M == 2
		case 2: // each server holds enough to read everything
			fits = code.K == code.M && all >= code.Pieces()
		default:
			fits = s.fitsWithoutAServer(code)
		}
		if fits {
			return code
		}
	}
	if s.Servers >= 3 {
		return s.Small()
	}
	return ashlar.Code{K: 1, M: uint8(min(all-1, 1))}
}

func (s Shape) fitsWithoutAServer(code ashlar.Code) bool {
	return (s.Servers-1)*s.Disks >= code.Pieces() && s.SurvivesServer(code)
}

// offers describes the erasure codes that need less space than the proposed one and fit too. They
// are not proposed, because they need more zones, and every read and rebuild takes more seeks.
func (s Shape) offers() (lines []string) {
	for _, code := range []ashlar.Code{{K: 12, M: 4}, {K: 16, M: 4}} {
		if s.fitsWithoutAServer(code) {
			lines = append(lines, fmt.Sprintf("--code %v: %d %% is usable. It survives %s, but of a zone only if there are %d. A rebuild reads %d disks.",
				code, usablePercent(code), s.Survives(code), divideUp(code.Pieces(), int(code.M)), code.K))
		}
	}
	return lines
}

func usablePercent(code ashlar.Code) int { return 100 * int(code.K) / code.Pieces() }

// Small is the erasure code of small objects: up to three copies.
func (s Shape) Small() ashlar.Code { return ashlar.Code{K: 1, M: uint8(min(s.Servers*s.Disks-1, 2))} }

// SurvivesServer reports whether the erasure code survives the loss of one server.
func (s Shape) SurvivesServer(code ashlar.Code) bool {
	return s.Servers >= 3 && divideUp(code.Pieces(), s.Servers) <= int(code.M)
}

// DisksNeeded is the number of disks that every server must have for what survives promises.
func (s Shape) DisksNeeded(code ashlar.Code) int {
	width := max(code.Pieces(), s.Small().Pieces())
	if s.Servers >= 3 {
		return min(s.Disks, divideUp(width, s.Servers-1))
	}
	return divideUp(width, s.Servers)
}

// members is the size of the placement quorum that the servers reach as they join.
func (s Shape) members() int {
	if s.Servers >= 5 {
		return 5
	}
	return 3
}

// Survives says which losses leave all objects readable, and whether writes continue.
func (s Shape) Survives(code ashlar.Code) string {
	all, disks := s.Servers*s.Disks, int(min(code.M, s.Small().M))
	if disks == 0 {
		return "NO failure: when a disk fails, objects are lost"
	}
	text := "the loss of any " + ui.Count(disks, "disk")
	quorum := max(code.Quorum(), s.Small().Quorum())
	switch {
	case s.SurvivesServer(code) && all-s.Disks >= quorum:
		text += " or of any 1 server"
	case s.SurvivesServer(code):
		text += " or of any 1 server; writes stop while a server is down"
	case s.Servers == 1:
		text += "; a lost system disk needs `ashlar setup --recover` and the root secret"
	default:
		text += ", but not of a server: all must be running"
	}
	if all-1 < quorum {
		text += "; writes stop until a failed disk is replaced"
	}
	return text
}

func divideUp(n, by int) int { return (n + by - 1) / by }
