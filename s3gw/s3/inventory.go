package s3

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"ashlar/s3gw/store"
)

// Inventory is one inventory configuration. Its JSON is part of the format of the metadata.
type Inventory struct {
	ID      string `json:"id"`
	Enabled bool   `json:"enabled"`
	// Prefix is that of the keys that are listed.
	Prefix string `json:"prefix,omitempty"`
	// Versions is All or Current, Frequency Daily or Weekly, Format CSV or Parquet.
	Versions  string   `json:"versions"`
	Frequency string   `json:"frequency"`
	Format    string   `json:"format"`
	Fields    []string `json:"fields,omitempty"`

	// Target is the name of the destination bucket.
	Target        string `json:"target"`
	TargetPrefix  string `json:"target_prefix,omitempty"`
	TargetAccount string `json:"target_account,omitempty"`
	// Encryption is empty for the default of the destination.
	Encryption store.EncryptionMode `json:"encryption,omitempty"`
	KeyID      string               `json:"key_id,omitempty"`
}

// Values of an Inventory.
const (
	InventoryAll     = "All"
	InventoryWeekly  = "Weekly"
	InventoryCSV     = "CSV"
	InventoryParquet = "Parquet"
)

const (
	inventoryTargetARN = "arn:aws:s3:::"
	// inventoryPrefixMax leaves space in a key for the bucket, the id and the name of a file.
	inventoryPrefixMax = 800
)

var inventoryID = regexp.MustCompile(`^[A-Za-z0-9._-]{1,64}$`)

// TargetARN is the ARN of the destination bucket.
func (v *Inventory) TargetARN() string { return inventoryTargetARN + v.Target }

// ParseInventory reads an InventoryConfiguration. The names of Fields are not checked.
func ParseInventory(doc []byte) (*Inventory, error) {
	root, err := parseRoot(doc, "InventoryConfiguration")
	if err != nil {
		return nil, err
	}
	var p inventoryParser
	top := p.parts(root, "Id", "IsEnabled", "Filter", "Destination", "Schedule", "IncludedObjectVersions", "OptionalFields")
	v := &Inventory{
		ID:        p.text(top["Id"]),
		Enabled:   p.choice(top, "IsEnabled", "true", "false") == "true",
		Prefix:    p.prefix(p.parts(top["Filter"], "Prefix"), "Filter", store.KeyBytesMax),
		Versions:  p.choice(top, "IncludedObjectVersions", InventoryAll, "Current"),
		Frequency: p.choice(p.parts(top["Schedule"], "Frequency"), "Frequency", "Daily", InventoryWeekly),
	}
	for _, n := range cmp.Or(top["OptionalFields"], &node{}).children {
		field := p.text(n)
		if n.name != "Field" {
			p.fail(E(MalformedXML, "OptionalFields may hold Field elements only."))
		}
		v.Fields = append(v.Fields, field)
	}
	p.destination(p.parts(top["Destination"], "S3BucketDestination")["S3BucketDestination"], v)
	if !inventoryID.MatchString(v.ID) {
		p.fail(E(InvalidArgument, "The Id must be 1 to 64 letters, digits, periods, dashes or underscores.").With("ArgumentName", "Id"))
	}
	return v, p.err
}

// inventoryParser keeps the first error. A nil node is an element that is absent.
type inventoryParser struct{ err error }

func (p *inventoryParser) fail(err error) { p.err = cmp.Or(p.err, err) }

func (p *inventoryParser) parts(n *node, names ...string) map[string]*node {
	parts, err := cmp.Or(n, &node{}).fields(names...)
	if err != nil {
		p.fail(E(MalformedXML, fmt.Sprintf("%s has an unknown or repeated element: want only %v.", n.name, names)))
	}
	return parts
}

func (p *inventoryParser) text(n *node) string {
	text, err := cmp.Or(n, &node{}).value()
	p.fail(err)
	return text
}

func (p *inventoryParser) choice(parts map[string]*node, name string, allowed ...string) string {
	text := p.text(parts[name])
	if !slices.Contains(allowed, text) {
		p.fail(E(MalformedXML, fmt.Sprintf("%s is %.40q: want %s.", name, text, strings.Join(allowed, " or "))))
	}
	return text
}

func (p *inventoryParser) prefix(parts map[string]*node, of string, bytesMax int) string {
	text := p.text(parts["Prefix"])
	if len(text) > bytesMax {
		p.fail(E(InvalidArgument, fmt.Sprintf("The Prefix of the %s has %d bytes: want at most %d.", of, len(text), bytesMax)).With("ArgumentName", "Prefix"))
	}
	return text
}

func (p *inventoryParser) destination(n *node, v *Inventory) {
	parts := p.parts(n, "AccountId", "Bucket", "Format", "Prefix", "Encryption")
	if parts["Bucket"] == nil {
		p.fail(E(MalformedXML, "Want a Destination with an S3BucketDestination that names a Bucket."))
	}
	if p.text(parts["Format"]) == "ORC" {
		p.fail(E(NotImplemented, "The inventory format ORC is not implemented: use Parquet or CSV."))
	}
	v.Format = p.choice(parts, "Format", InventoryCSV, InventoryParquet)
	v.TargetAccount, v.TargetPrefix = p.text(parts["AccountId"]), p.prefix(parts, "Destination", inventoryPrefixMax)
	name, isARN := strings.CutPrefix(p.text(parts["Bucket"]), inventoryTargetARN)
	if _, err := ParseBucket(name); err != nil || !isARN {
		p.fail(E(InvalidS3DestinationBucket, "The destination Bucket must be an ARN such as "+inventoryTargetARN+"reports."))
	}
	v.Target = name
	switch modes := p.parts(parts["Encryption"], "SSE-S3", "SSE-KMS"); {
	case len(modes) > 1:
		p.fail(E(MalformedXML, "Encryption may hold SSE-S3 or SSE-KMS, not both."))
	case modes["SSE-S3"] != nil:
		p.parts(modes["SSE-S3"])
		v.Encryption = store.SSES3
	case modes["SSE-KMS"] != nil:
		v.Encryption, v.KeyID = store.SSEKMS, p.text(p.parts(modes["SSE-KMS"], "KeyId")["KeyId"])
		if v.KeyID == "" {
			p.fail(E(MalformedXML, "SSE-KMS needs a KeyId."))
		}
	}
}

// Inventory writes the children of an InventoryConfiguration.
func (w *Writer) Inventory(v *Inventory) {
	w.Text("Id", v.ID)
	w.Bool("IsEnabled", v.Enabled)
	if v.Prefix != "" {
		w.Open("Filter")
		w.Text("Prefix", v.Prefix)
		w.Close("Filter")
	}
	w.Open("Destination")
	w.inventoryDestination(v)
	w.Close("Destination")
	w.Open("Schedule")
	w.Text("Frequency", v.Frequency)
	w.Close("Schedule")
	w.Text("IncludedObjectVersions", v.Versions)
	if len(v.Fields) > 0 {
		w.Open("OptionalFields")
		for _, field := range v.Fields {
			w.Text("Field", field)
		}
		w.Close("OptionalFields")
	}
}

func (w *Writer) inventoryDestination(v *Inventory) {
	w.Open("S3BucketDestination")
	w.Text("Format", v.Format)
	w.Optional("AccountId", v.TargetAccount)
	w.Text("Bucket", v.TargetARN())
	w.Optional("Prefix", v.TargetPrefix)
	switch v.Encryption {
	case store.SSES3:
		w.Raw("Encryption", "<SSE-S3/>")
	case store.SSEKMS:
		w.Open("Encryption")
		w.Open("SSE-KMS")
		w.Text("KeyId", v.KeyID)
		w.Close("SSE-KMS")
		w.Close("Encryption")
	}
	w.Close("S3BucketDestination")
}
