package s3

import (
	"encoding/xml"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"ashlar/s3gw/replication"
	"ashlar/s3gw/store"
)

const (
	replicationRoot      = "ReplicationConfiguration"
	replicationRulesMax  = 100
	replicationIDMax     = 255
	replicationPrefixMax = 1024
)

// replicationElements are the children that each element may have; * marks those that repeat.
var replicationElements = map[string]string{
	replicationRoot: "Role Rule*",
	"Rule":          "ID Priority Prefix Filter Status SourceSelectionCriteria ExistingObjectReplication Destination DeleteMarkerReplication DeleteReplication",
	"Filter":        "Prefix Tag And", "And": "Prefix Tag*", "Tag": "Key Value",
	"SourceSelectionCriteria": "SseKmsEncryptedObjects ReplicaModifications", "SseKmsEncryptedObjects": "Status", "ReplicaModifications": "Status",
	"ExistingObjectReplication": "Status", "DeleteMarkerReplication": "Status", "DeleteReplication": "Status",
	"Destination":              "Bucket Account StorageClass AccessControlTranslation EncryptionConfiguration ReplicationTime Metrics",
	"AccessControlTranslation": "Owner", "EncryptionConfiguration": "ReplicaKmsKeyID",
	"ReplicationTime": "Status Time", "Metrics": "Status EventThreshold", "Time": "Minutes", "EventThreshold": "Minutes",
}

// ParseReplication reads a ReplicationConfiguration. The caller fills in its Remotes.
func ParseReplication(doc []byte) (*replication.Config, error) {
	root, err := parseRoot(doc, replicationRoot)
	if err != nil {
		return nil, err
	}
	if err := checkReplicationElements(root); err != nil {
		return nil, err
	}
	c := &replication.Config{}
	if err := xml.Unmarshal(doc, c); err != nil {
		return nil, E(MalformedXML, "Priority and Minutes must be whole numbers from -2147483648 to 2147483647.")
	}
	if len(c.Rules) == 0 || len(c.Rules) > replicationRulesMax {
		return nil, E(MalformedXML, fmt.Sprintf("The configuration has %d rules: want 1 to %d.", len(c.Rules), replicationRulesMax))
	}
	for i := range c.Rules {
		r := &c.Rules[i]
		for n := i + 1; r.ID == ""; n++ {
			if id := "rule-" + strconv.Itoa(n); !slices.ContainsFunc(c.Rules, func(r replication.Rule) bool { return r.ID == id }) {
				r.ID = id
			}
		}
		if err := checkReplicationRule(r, c.Rules[:i]); err != nil {
			return nil, err
		}
	}
	return c, nil
}

func checkReplicationElements(n *node) error {
	if status := string(n.text); n.name == "Status" && status != "" && status != replication.Enabled && status != replication.Disabled {
		return E(MalformedXML, fmt.Sprintf("Status is %.40q: want Enabled or Disabled.", status))
	}
	allowed, seen := strings.Fields(replicationElements[n.name]), map[string]bool{}
	for _, c := range n.children {
		if !slices.Contains(allowed, c.name+"*") && (seen[c.name] || !slices.Contains(allowed, c.name)) {
			return E(MalformedXML, fmt.Sprintf("The element %.40s is unknown or repeated in %s.", c.name, n.name))
		}
		seen[c.name] = true
		if err := checkReplicationElements(c); err != nil {
			return err
		}
	}
	return nil
}

func checkReplicationRule(r *replication.Rule, before []replication.Rule) error {
	reject := func(code Code, why string) error { return E(code, fmt.Sprintf("Rule %.40q: %s", r.ID, why)) }
	d := &r.Destination
	switch {
	case r.Status == "" || d.Bucket == "":
		return reject(MalformedXML, "it needs a Status and a Destination with a Bucket.")
	case r.Filter != nil && r.Prefix != nil:
		return reject(MalformedXML, "put the Prefix into the Filter.")
	case filterParts(r.Filter) > 1:
		return reject(MalformedXML, "a Filter has one Prefix, one Tag or one And. Put several conditions into an And.")
	case len(r.KeyPrefix()) > replicationPrefixMax:
		return reject(InvalidArgument, "the Prefix is longer than 1024 bytes, so no object key can match it.")
	case len(r.ID) > replicationIDMax || slices.ContainsFunc(before, func(b replication.Rule) bool { return b.ID == r.ID }):
		return reject(InvalidArgument, "the ID must be unique, and at most 255 bytes long.")
	case r.Priority != nil && slices.ContainsFunc(before, func(b replication.Rule) bool {
		return b.Priority != nil && *b.Priority == *r.Priority && b.Destination.Bucket == d.Bucket
	}):
		return reject(InvalidRequest, "another rule for the destination has the same Priority.")
	case r.Filter != nil && !r.DeleteMarkerReplication.Is(replication.Enabled) && !r.DeleteMarkerReplication.Is(replication.Disabled):
		return reject(InvalidRequest, "a rule with a Filter must say whether DeleteMarkerReplication is Enabled or Disabled.")
	case r.Filter.HasTags() && r.DeleteMarkerReplication.Is(replication.Enabled):
		return reject(InvalidRequest, "delete markers have no tags, so DeleteMarkerReplication must be Disabled with a filter by tags.")
	case d.ReplicationTime != nil && d.ReplicationTime.Status == replication.Enabled:
		return reject(NotImplemented, "ReplicationTime is not implemented: leave it out, and watch ashlar_replication_lag_seconds.")
	case d.AccessControlTranslation != nil && d.AccessControlTranslation.Owner != "Destination":
		return reject(MalformedXML, "the Owner of AccessControlTranslation must be Destination.")
	case d.StorageClass != "" && !store.IsArchive(d.StorageClass): // other stores have archives
		_, err := StorageClass(http.Header{"X-Amz-Storage-Class": {d.StorageClass}})
		return err
	}
	return nil
}

// filterParts counts the children of a Filter. minio-go writes all three, the unused ones empty.
func filterParts(f *replication.Filter) (n int) {
	if f == nil {
		return 0
	}
	for _, part := range []replication.Filter{{Prefix: f.Prefix}, {Tags: f.Tags}, {And: f.And}} {
		if r := (replication.Rule{Filter: &part}); part.HasTags() || r.KeyPrefix() != "" {
			n++
		}
	}
	return n
}

// ReplicationDocument is the configuration as clients read it.
func ReplicationDocument(c *replication.Config) ([]byte, error) {
	doc, err := xml.Marshal(struct {
		XMLName xml.Name `xml:"http://s3.amazonaws.com/doc/2006-03-01/ ReplicationConfiguration"`
		*replication.Config
	}{Config: c})
	return append([]byte(xml.Header), doc...), err
}
