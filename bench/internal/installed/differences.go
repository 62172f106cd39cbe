package installed

import (
	"fmt"
	"strings"
)

// The aspects in which servers can differ although they are set up alike.
const (
	md5        = "MD5 of a PUT"
	reads      = "Reads"
	flushes    = "Flushed before a PUT is acknowledged"
	redundancy = "Redundancy"
	endpoints  = "Endpoints"
)

var aspects = []string{md5, reads, flushes, redundancy, endpoints}

// Differences returns a line for what was checked, one for each aspect, and one for each sample.
func (s *Servers) Differences() []string {
	o := &s.options
	lines := []string{fmt.Sprintf("All servers: %d × %d disks; TLS: %s; encryption: %s.", o.Hosts, o.disksPerHost(), o.TLS, o.Encryption)}
	for _, aspect := range aspects {
		var ways []string
		names := map[string][]string{}
		for _, d := range s.sides {
			way := d.traits[aspect]
			if names[way] == nil {
				ways = append(ways, way)
			}
			names[way] = append(names[way], d.Name)
		}
		if len(ways) == 1 {
			lines = append(lines, fmt.Sprintf("%s, the same on all: %s.", aspect, ways[0]))
			continue
		}
		line := aspect + ", different."
		for _, way := range ways {
			line += fmt.Sprintf(" %s: %s.", strings.Join(names[way], ", "), way)
		}
		lines = append(lines, line)
	}
	return append(lines, s.sampleLines()...)
}
