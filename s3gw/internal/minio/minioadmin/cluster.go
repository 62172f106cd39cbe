package minioadmin

import (
	"cmp"
	"strconv"

	"ashlar/placement/health"
	"ashlar/placement/topology"
	"ashlar/s3gw/audit"
	"ashlar/s3gw/policy"
	"ashlar/s3gw/s3"
	"ashlar/s3gw/store"
)

// summedBucketsMax bounds the buckets whose sizes the summary adds up. Scripts call it in a loop.
const summedBucketsMax = 1000

type count struct {
	Count int64  `json:"count"`
	Error string `json:"error,omitempty"`
}

// summary shows the hosts as the servers of one pool, with one erasure set.
type summary struct {
	Mode         string   `json:"mode"`
	DeploymentID string   `json:"deploymentID,omitempty"`
	Targets      []string `json:"sqsARN,omitempty"`
	Buckets      count    `json:"buckets"`
	Objects      count    `json:"objects"`
	Usage        struct {
		Size int64 `json:"size"`
	} `json:"usage"`
	Backend struct {
		Type         string `json:"backendType"`
		OnlineDisks  int    `json:"onlineDisks"`
		OfflineDisks int    `json:"offlineDisks"`
		Parity       int    `json:"standardSCParity"`
		Sets         [1]int `json:"totalSets"`
		DrivesPerSet [1]int `json:"totalDrivesPerSet"`
	} `json:"backend"`
	Servers []serverSummary `json:"servers"`
}

type serverSummary struct {
	State       string            `json:"state"`
	Endpoint    string            `json:"endpoint"`
	Uptime      int64             `json:"uptime"`
	Version     string            `json:"version"`
	Network     map[string]string `json:"network"`
	Drives      []driveSummary    `json:"drives"`
	PoolNumber  int               `json:"poolNumber"`
	PoolNumbers [1]int            `json:"poolNumbers"`
}

type driveSummary struct {
	Endpoint  string `json:"endpoint"`
	State     string `json:"state"`
	Total     uint64 `json:"totalspace"`
	Used      uint64 `json:"usedspace"`
	Available uint64 `json:"availspace"`
	Index     int    `json:"disk_index"`
}

// serverInfo shows what the console's first page does, and so needs its permission.
func serverInfo(c *call) (any, error) {
	if c.account.Canonical != c.Operator || c.decide("ashlar:ViewConsole", "arn:aws:s3:::*") != policy.Allow {
		return nil, s3.E(s3.AccessDenied, "This needs ashlar:ViewConsole or "+c.adminAction+" in the operator's account.")
	}
	out := &summary{Mode: "online", Targets: c.Targets}
	out.Backend.Type = "Erasure"
	if err := c.sumBuckets(out); err != nil || c.Cluster == nil {
		return out, err
	}
	status, err := c.Cluster.Status(c.ctx)
	switch {
	case err != nil:
		return nil, err
	case status.Verdict == health.Unknown: // the hosts would be shown as they last were
		return nil, s3.E(s3.ServiceUnavailable, "The state of the hosts is unknown, because the placement quorum has no leader. See `ashlar status`.")
	case status.Verdict == health.Unavailable:
		out.Mode = "offline"
	}
	hosts, err := c.Cluster.Hosts(c.ctx)
	if err != nil {
		return nil, err
	}
	m := c.Cluster.Map()
	if m == nil {
		return nil, s3.E(s3.ServiceUnavailable, "The gateway has no cluster map yet. Try again.")
	}
	out.DeploymentID, out.Backend.Parity = m.Cluster.String(), int(m.Settings.Large.M)
	for i := range hosts {
		c.addHost(out, m, &hosts[i])
	}
	out.Backend.Sets[0], out.Backend.DrivesPerSet[0] = 1, out.Backend.OnlineDisks+out.Backend.OfflineDisks
	return out, nil
}

func (c *call) sumBuckets(out *summary) error {
	buckets, more, err := c.Buckets.ListBuckets(c.ctx, c.account.Canonical, "", "", summedBucketsMax)
	if err != nil {
		return err
	}
	if more {
		out.Buckets.Error = "more than " + strconv.Itoa(summedBucketsMax) + " buckets: see `ashlar usage`"
		out.Objects.Error = out.Buckets.Error
		return nil
	}
	for _, b := range buckets {
		u, err := c.Buckets.BucketUsage(c.ctx, b.Name)
		if is(err, s3.NoSuchBucket) {
			continue
		}
		if err != nil {
			return err
		}
		out.Buckets.Count++
		out.Objects.Count += u.Objects
		out.Usage.Size += u.Bytes + u.OtherBytes
	}
	return nil
}

func (c *call) addHost(out *summary, m *topology.Map, h *health.Host) {
	server := serverSummary{State: "offline", Endpoint: h.Name, Version: "Ashlar", PoolNumber: 1, PoolNumbers: [1]int{1}}
	if h.State == "up" {
		server.State, server.Uptime = "online", int64(c.Now().Sub(h.Since).Seconds())
	}
	server.Network = map[string]string{h.Name: server.State}
	for _, d := range h.Disks {
		drive := driveSummary{Endpoint: d.Name, State: "offline", Total: d.Bytes, Used: d.UsedBytes, Available: d.Bytes - min(d.UsedBytes, d.Bytes),
			Index: out.Backend.OnlineDisks + out.Backend.OfflineDisks}
		if disk, _ := m.DiskByID(d.ID); h.State == "up" && d.Heard && disk != nil && disk.State == topology.DiskUp {
			drive.State = "ok"
			out.Backend.OnlineDisks++
		} else {
			out.Backend.OfflineDisks++
		}
		server.Drives = append(server.Drives, drive)
	}
	out.Servers = append(out.Servers, server)
}

// quota has the limit twice: clients of different ages use either field.
type quota struct {
	Quota    uint64 `json:"quota"`
	Size     uint64 `json:"size"`
	Rate     uint64 `json:"rate"`
	Requests uint64 `json:"requests"`
	Type     string `json:"quotatype,omitempty"`
}

func (c *call) bucketOfQuota() (store.Bucket, error) {
	name, err := s3.ParseBucket(c.Query.Value("bucket"))
	if err != nil {
		return store.Bucket{}, err
	}
	c.Change.Amend(func(r *audit.Record) { r.Bucket = string(name) })
	if err := c.AuthorizeQuota(name, c.adminAction, c.Route.Changes()); err != nil {
		return store.Bucket{}, err
	}
	return c.Buckets.HeadBucket(c.ctx, string(name))
}

func getQuota(c *call) (any, error) {
	b, err := c.bucketOfQuota()
	q := quota{Quota: b.Quota.Bytes, Size: b.Quota.Bytes}
	if q.Size != 0 {
		q.Type = "hard"
	}
	return q, err
}

// setQuota keeps the limit on objects, which MinIO lacks.
func setQuota(c *call) (any, error) {
	b, err := c.bucketOfQuota()
	if err != nil {
		return nil, err
	}
	var q quota
	switch err := c.decode(&q); {
	case err != nil:
		return nil, err
	case q.Type != "" && q.Type != "hard" || q.Rate != 0 || q.Requests != 0:
		return nil, s3.E(s3.NotImplemented, "Only a hard quota on the size is supported.")
	case max(q.Size, q.Quota) > store.QuotaMax:
		return nil, invalid("A quota must be below 8 EiB.")
	}
	b.Quota.Bytes = cmp.Or(q.Size, q.Quota)
	c.record("", "Bytes", strconv.FormatUint(b.Quota.Bytes, 10))
	return nil, c.Quotas.SetAuditedQuota(c.ctx, c.Change, b.Name, b.Quota)
}
