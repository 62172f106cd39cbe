package console

import (
	"fmt"
	"net/url"
	"regexp"
	"strings"
	"testing"

	"ashlar/placement/health"
	"ashlar/placement/topology"
)

// hostsOfEachState has a host of each state in two zones, and disks with the codes.
func hostsOfEachState(codes ...string) []health.Host {
	all := []health.Host{{Name: "a1", Zone: "a", Rack: "r1", State: "up"}, {Name: "a2", Zone: "a", Rack: "r1", State: "up"}, {Name: "b1", Zone: "b", Rack: "b1", State: "down"}}
	for i, code := range codes {
		all[0].Disks = append(all[0].Disks, health.Disk{Name: fmt.Sprintf("a1/d%02d", i+1), Code: code, Bytes: 200, UsedBytes: 50, Heard: true})
	}
	all[2].Disks = []health.Disk{{Name: "b1/d01", Code: health.HostDown, Bytes: 200}}
	return all
}

// TestRacksShowWhatIsBad in words, above the picture and in it.
func TestRacksShowWhatIsBad(t *testing.T) {
	f := start(t)
	f.hosts = hostsOfEachState("", health.DiskFailed, health.DiskSmartCode, health.DiskReplace)
	f.hosts[1].Refused = []string{"/dev/sdz: it is read-only"}
	page := f.page("/racks")
	for _, want := range []string{
		"1 of 5 disks are healthy. Unhealthy:", `>a1/d04</a>: replace`, `<a href="/disk?name=a1%2fd02">a1/d02</a>: failed`, `>a1/d03</a>: smart`, `>host b1</a>: down`,
		`<a class="" href="/disk?name=a1%2fd01"><b>d01</b>  <span>25 % full</span>`,
		`<a class="away" href="/disk?name=a1%2fd02"><b>d02</b> <strong>failed</strong>`, `class="warning"`, `class="notice"`, `<strong>host down</strong> <span>usage unknown</span>`,
		"<h2>Zone a</h2>", "<h2>Zone b</h2>", "<small>rack r1</small>",
		`>host a2</a>: devices rejected`, "</strong> /dev/sdz: it is read-only<",
	} {
		if !strings.Contains(page, want) {
			t.Errorf("the page lacks %s", want)
		}
	}
	if n := strings.Count(page, `class="rack"`); n != 2 {
		t.Errorf("%d racks:\n%s", n, page)
	}
	for _, link := range regexp.MustCompile(`href="(/disk[^"]*)"`).FindAllStringSubmatch(page, -1) {
		f.page(link[1])
	}
}

// TestManyBadDisks: the list above the picture ends somewhere.
func TestManyBadDisks(t *testing.T) {
	f := start(t)
	f.hosts = hostsOfEachState(strings.Split(strings.Repeat(health.DiskFailed+" ", 50)+health.DiskFailed, " ")...)
	if page := f.page("/racks"); !strings.Contains(page, fmt.Sprintf("and %d more", 52-unhealthyMax)) || strings.Count(page, "</a>: failed") != unhealthyMax {
		t.Error(page)
	}
}

// TestDiskPage has what is known of the disk, and the commands that fit its state.
func TestDiskPage(t *testing.T) {
	f := start(t)
	for code, command := range map[string]string{
		"": "ashlar disk drain a1/d01", health.DiskFailed: "ashlar disk replace a1/d01", health.DiskReplace: "ashlar disk replace a1/d01",
		health.DiskDraining: "ashlar disk drain a1/d01 --cancel", health.DiskUnused: "ashlar plan", health.DiskFull: "ashlar disk drain a1/d01",
	} {
		f.hosts = hostsOfEachState(code)
		d := &f.hosts[0].Disks[0]
		d.Drive = health.Drive{Serial: "ZL2A9XYZ", Slot: "11", Path: "/dev/sdk"}
		d.Smart = &health.DiskSmart{Concern: "9 sectors wait", Pending: 9, Temperature: 31, Wear: -1}
		f.status.Codes = []health.Code{{Code: "MINE", Subject: "a1/d01"}, {Code: "ITS_HOST", Subject: "a1"}, {Code: "OTHERS", Subject: "a1/d02"}}
		page := f.page("/disk?name=a1/d01")
		for _, want := range []string{`<code class="command">` + command + "</code>", "ZL2A9XYZ", "drive bay 11", "/dev/sdk", "50 B in use of 200 B, 25 %", "9 sectors wait; 31 °C", "MINE", "ITS_HOST"} {
			if !strings.Contains(page, want) {
				t.Errorf("%s: the page lacks %s", code, want)
			}
		}
		if strings.Contains(page, "OTHERS") || strings.Contains(page, "worn") {
			t.Errorf("%s: %s", code, page)
		}
	}
	if a := f.ask("/disk?name=a9/d01", nil, f.signIn("ROOT")); a.StatusCode != 404 {
		t.Error(text(t, a))
	}
}

// TestRacksWithoutTheQuorum come from the last map.
func TestRacksWithoutTheQuorum(t *testing.T) {
	f := start(t)
	f.hosts = nil
	if a := f.ask("/racks", nil, f.signIn("ROOT")); a.StatusCode != 503 || !strings.Contains(text(t, a), "nobody answers") {
		t.Error(a.Status)
	}
	f.last = &topology.Map{Epoch: 7, Hosts: []topology.Host{{ID: 1, Name: "a1", Zone: "a", Rack: "a1"}}, Disks: []topology.Disk{{Host: 1, Name: "a1/d01"}}}
	if page := f.page("/racks"); !strings.Contains(page, "last map that the gateway has, epoch 7: nobody answers") || !strings.Contains(page, "usage unknown") {
		t.Error(page)
	}
}

func TestNamesOfDisksAreText(t *testing.T) {
	f := start(t)
	f.hosts = []health.Host{{Name: wild, Zone: wild, Rack: "r", State: wild, Refused: []string{wild}, Disks: []health.Disk{{Name: wild, Code: health.DiskFailed, Why: wild, Drive: health.Drive{Serial: wild, Slot: wild, Path: wild}}}}}
	wantText(t, f.page("/racks"), 7)
	wantText(t, f.page("/disks?host="+url.QueryEscape(wild)), 7)
	f.status.Codes = []health.Code{{Subject: wild, Summary: wild}}
	wantText(t, f.page("/disk?follow=1&name="+url.QueryEscape(wild)), 9)
}
