package setup

import (
	"fmt"

	"ashlar"
)

// shape is a cluster of servers that have the same number of disks.
type shape struct{ servers, disks int }

// propose returns the most economical of the usual erasure codes with which reads and writes
// continue after the loss of a server or, with fewer than three servers, of a disk.
func (s shape) propose() ashlar.Code {
	all := s.servers * s.disks
	for _, code := range []ashlar.Code{{K: 8, M: 4}, {K: 4, M: 2}, {K: 2, M: 2}} {
		var fits bool
		switch s.servers {
		case 1: // 8+4 only with a disk to rebuild on
			fits = all > code.Pieces() || all == code.Pieces() && code.M == 2
		case 2: // each server holds enough to read everything
			fits = code.K == code.M && all >= code.Pieces()
		default:
			fits = all-s.disks >= code.Pieces() && s.survivesServer(code)
		}
		if fits {
			return code
		}
	}
	if s.servers >= 3 {
		return s.small()
	}
	return ashlar.Code{K: 1, M: uint8(min(all-1, 1))}
}

// small is the erasure code of small objects: up to three copies.
func (s shape) small() ashlar.Code { return ashlar.Code{K: 1, M: uint8(min(s.servers*s.disks-1, 2))} }

func (s shape) survivesServer(code ashlar.Code) bool {
	return s.servers >= 3 && divideUp(code.Pieces(), s.servers) <= int(code.M)
}

// disksNeeded is the number of disks that every server must have for what survives promises.
func (s shape) disksNeeded(code ashlar.Code) int {
	width := max(code.Pieces(), s.small().Pieces())
	if s.servers >= 3 {
		return min(s.disks, divideUp(width, s.servers-1))
	}
	return divideUp(width, s.servers)
}

// members is the size of the placement quorum that the servers reach as they join.
func (s shape) members() int {
	if s.servers >= 5 {
		return 5
	}
	return 3
}

// survives says which losses leave all objects readable, and whether writes continue.
func (s shape) survives(code ashlar.Code) string {
	all, disks := s.servers*s.disks, int(min(code.M, s.small().M))
	if disks == 0 {
		return "NO failure: when a disk fails, objects are lost"
	}
	text := "the loss of any " + count(disks, "disk")
	quorum := max(code.Quorum(), s.small().Quorum())
	switch {
	case s.survivesServer(code) && all-s.disks >= quorum:
		text += " or of any 1 server"
	case s.survivesServer(code):
		text += " or of any 1 server; writes stop while a server is down"
	case s.servers == 1:
		text += "; a lost system disk needs `ashlar setup --recover` and the keyring"
	default:
		text += ", but not of a server: all must be running"
	}
	if all-1 < quorum {
		text += "; writes stop until a failed disk is replaced"
	}
	return text
}

func divideUp(n, by int) int { return (n + by - 1) / by }

func count(n int, noun string) string {
	if n == 1 {
		return "1 " + noun
	}
	return fmt.Sprintf("%d %ss", n, noun)
}
