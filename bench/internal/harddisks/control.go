package harddisks

import (
	"encoding/json"
	"net"
	"net/http"
	"path/filepath"
	"time"

	"ashlar/bench/internal/devices"
	"ashlar/bench/report"
)

// serveControl serves the calls of devices.Modelled.
func (s *Set) serveControl() error {
	l, err := net.Listen("unix", filepath.Join(s.Dir, devices.Socket))
	if err != nil {
		return err
	}
	mux := http.NewServeMux()
	mux.HandleFunc("GET /counts", func(w http.ResponseWriter, _ *http.Request) { _ = json.NewEncoder(w).Encode(s.counts()) })
	mux.HandleFunc("POST /untimed", func(http.ResponseWriter, *http.Request) { s.setUntimed(true) })
	mux.HandleFunc("POST /timed", func(http.ResponseWriter, *http.Request) { s.setUntimed(false) })
	mux.HandleFunc("POST /evict", func(w http.ResponseWriter, _ *http.Request) {
		if err := s.evict(); err != nil {
			http.Error(w, err.Error(), http.StatusInternalServerError)
		}
	})
	server := &http.Server{Handler: mux, ReadHeaderTimeout: time.Minute}
	go server.Serve(l) // ends with Close
	s.undo = append(s.undo, func() error {
		l.Close() // removes the socket, even if Serve has not begun
		server.Close()
		return nil
	})
	return nil
}

func (s *Set) counts() report.Devices {
	sum := report.Devices{Count: len(s.disks)}
	for _, d := range s.disks {
		c := d.model.Counts()
		sum.Reads += float64(c.Reads)
		sum.Writes += float64(c.Writes)
		sum.Seeks += float64(c.Seeks)
		sum.Flushes += float64(c.Flushes)
		sum.BytesRead += float64(c.BytesRead)
		sum.BytesWritten += float64(c.BytesWritten)
		sum.BusySeconds += c.Busy.Seconds()
	}
	return sum
}
