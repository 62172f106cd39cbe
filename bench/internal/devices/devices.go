// Package devices counts what the disks of a measured server do.
//
// The counts come from the metrics of Ashlar's daemons, which see each request as they issue it,
// or from the modelled disks of `ashlar bench disks`, which see the requests of any server after
// the kernel has split the long ones. Modelled disks can also be told to take no time, while a
// benchmark fills them, and to drop their page cache.
package devices

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"ashlar/bench/report"
)

// Socket is the name of the control socket in a directory of modelled disks.
const Socket = "control"

// Modelled is the directory of a running `ashlar bench disks`.
type Modelled string

// Counts returns the totals of all disks.
func (m Modelled) Counts() (sum report.Devices, err error) {
	body, err := m.call(http.MethodGet, "counts")
	if err == nil {
		err = json.Unmarshal(body, &sum)
	}
	return sum, err
}

// Untimed makes the disks take no time, until Timed.
func (m Modelled) Untimed() error { _, err := m.call(http.MethodPost, "untimed"); return err }

// Timed makes them hard disks again.
func (m Modelled) Timed() error { _, err := m.call(http.MethodPost, "timed"); return err }

// Evict empties their page cache.
func (m Modelled) Evict() error { _, err := m.call(http.MethodPost, "evict"); return err }

func (m Modelled) call(method, name string) ([]byte, error) {
	dial := func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", filepath.Join(string(m), Socket))
	}
	body, err := fetch(&http.Transport{DialContext: dial, DisableKeepAlives: true}, method, "http://disks/"+name, 10*time.Minute)
	if err != nil {
		return nil, fmt.Errorf("modelled disks: is `ashlar bench disks %s` running? %w", m, err)
	}
	return body, nil
}

func fetch(via *http.Transport, method, url string, timeout time.Duration) ([]byte, error) {
	req, err := http.NewRequest(method, url, nil)
	if err != nil {
		return nil, errors.New("not a URL")
	}
	if secret, ok := req.URL.User.Password(); ok { // as the admin endpoint of `ashlar dev` wants it
		req.URL.User = nil
		req.Header.Set("Authorization", "Bearer "+secret)
	}
	resp, err := (&http.Client{Transport: via, Timeout: timeout}).Do(req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(io.LimitReader(resp.Body, 64<<20))
	if err == nil && resp.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s: %.200s", resp.Status, body)
	}
	return body, err
}

// FromMetrics returns the totals of the disks of the daemons whose metrics are at these URLs.
func FromMetrics(urls []string) (sum report.Devices, err error) {
	for i, url := range urls {
		before := sum.Count
		body, err := fetch(&http.Transport{DisableKeepAlives: true}, http.MethodGet, url, 10*time.Second)
		if err != nil {
			return sum, fmt.Errorf("metrics URL %d: %w", i+1, err)
		}
		for line := range strings.Lines(string(body)) {
			add(&sum, line)
		}
		if sum.Count == before {
			return sum, fmt.Errorf("metrics URL %d has no disks: want the /metrics of a daemon of this release", i+1)
		}
	}
	return sum, nil
}

// add counts one line of the text format, name{labels} value.
func add(sum *report.Devices, line string) {
	name, rest, _ := strings.Cut(line, "{")
	labels, text, _ := strings.Cut(rest, "} ")
	value, err := strconv.ParseFloat(strings.TrimSpace(text), 64)
	if err != nil {
		return
	}
	_, op, _ := strings.Cut(labels, `,op="`)
	op, _, _ = strings.Cut(op, `"`)
	switch name + " " + op {
	case "ashlar_disk_seeks_total ":
		sum.Seeks += value
		sum.Count++
	case "ashlar_disk_io_seconds_count read":
		sum.Reads += value
	case "ashlar_disk_label_reads_total ":
		sum.Reads -= value
		sum.Seeks -= value // the copies of a label lie far apart
	case "ashlar_disk_io_seconds_count write":
		sum.Writes += value
	case "ashlar_disk_io_seconds_count flush":
		sum.Flushes += value
	case "ashlar_disk_io_bytes_total read":
		sum.BytesRead += value
	case "ashlar_disk_io_bytes_total write":
		sum.BytesWritten += value
	}
}
