package provision

import (
	"bytes"
	"cmp"
	"encoding/json"
	"encoding/xml"
	"errors"
	"fmt"
	"slices"
	"strings"

	"ashlar/placement/topology"
	"ashlar/s3gw/s3"
	"ashlar/s3gw/store"
	"ashlar/tools/operate"
)

// setting connects a key of a bucket's table with the cluster.
type setting struct {
	key string
	// byDefault is what show returns for a bucket without the setting, unless that is none.
	byDefault string
	// decode sets the bucket's field from a response.
	decode func(*bucket, []byte) error

	// A setting of S3 has a subresource. Without encode, its value is sent in the query.
	subresource string
	encode      func(*bucket) ([]byte, error)
	// A setting of the operator has a question.
	question  string
	arguments func(name string, b *bucket) []string

	noDelete  bool // a PUT turns it off
	preset    bool // a new bucket may have it, depending on the gateway
	hasTarget bool // it needs another bucket or a service
}

func (s *setting) unset() string { return cmp.Or(s.byDefault, none) }

// settings are in the order in which they are applied.
var settings = []*setting{
	{key: "versioning", subresource: "versioning", encode: encodeVersioning, decode: decodeVersioning, byDefault: "false", noDelete: true},
	{key: "object-lock", subresource: "object-lock", encode: encodeLock, decode: decodeLock, byDefault: "false", noDelete: true},
	{key: "retention", subresource: "object-lock", encode: encodeLock, decode: decodeRetention, noDelete: true},
	{key: "encryption", subresource: "encryption", encode: encodeEncryption, decode: decodeEncryption},
	{key: "ownership", subresource: "ownershipControls", encode: encodeOwnership, decode: decodeOwnership, preset: true},
	{key: "tags", subresource: "tagging", encode: encodeTags, decode: decodeTags},
	{key: "cors", subresource: "cors", encode: encodeCORS, decode: decodeCORS},
	{key: "website", subresource: "website", encode: encodeWebsite, decode: decodeWebsite},
	{key: "lifecycle", subresource: "lifecycle", encode: encodeLifecycle, decode: decodeLifecycle},
	{key: "reads", subresource: "x-ashlar-reads", decode: decodeReads},
	{key: "quota", question: operate.BucketQuota, decode: decodeQuota,
		arguments: func(name string, b *bucket) []string {
			return operate.QuotaArgs(name, new(uint64(value(b.Quota.Bytes))), new(uint64(value(b.Quota.Objects))))
		}},
	{key: "class", question: operate.BucketClass, decode: decodeClass, byDefault: topology.Standard,
		arguments: func(name string, b *bucket) []string { return []string{name, *b.Class} }},
	{key: "ack", question: operate.BucketAck, decode: decodeAck, byDefault: "quorum",
		arguments: func(name string, b *bucket) []string { return []string{name, *b.Ack} }},
	{key: "compression", question: operate.BucketCompression, decode: decodeCompression, byDefault: "false",
		arguments: func(name string, b *bucket) []string { return operate.CompressionArgs(name, *b.Compression) }},
	{key: "block-public-access", subresource: "publicAccessBlock", encode: encodePublicBlock, decode: decodePublicBlock, byDefault: "false", preset: true},
	{key: "policy", subresource: "policy", encode: encodePolicy, decode: decodePolicy},
	{key: "logging", subresource: "logging", encode: encodeLogging, decode: decodeLogging, noDelete: true, hasTarget: true},
	{key: "notifications", subresource: "notification", encode: encodeNotifications, decode: decodeNotifications, noDelete: true, hasTarget: true},
	{key: "replication", subresource: "replication", encode: encodeReplication, decode: decodeReplication, hasTarget: true},
}

func toXML(root string, content any) ([]byte, error) {
	var b bytes.Buffer
	err := xml.NewEncoder(&b).EncodeElement(content, xml.StartElement{Name: xml.Name{Local: root}})
	return b.Bytes(), err
}

func fromXML[T any](doc []byte) (*T, error) {
	v := new(T)
	return v, xml.Unmarshal(doc, v)
}

func fromJSON[T any](doc []byte) (*T, error) {
	v := new(T)
	return v, json.Unmarshal(doc, v)
}

type versioningXML struct{ Status string }

func encodeVersioning(b *bucket) ([]byte, error) {
	status := "Suspended"
	if *b.Versioning {
		status = "Enabled"
	}
	return toXML("VersioningConfiguration", versioningXML{status})
}

func decodeVersioning(b *bucket, doc []byte) error {
	v, err := fromXML[versioningXML](doc)
	b.Versioning = new(v.Status == "Enabled")
	return err
}

type retention struct {
	Mode  string   `key:"mode" one-of:"GOVERNANCE COMPLIANCE" required:"true"`
	Days  positive `key:"days" xml:",omitempty"`
	Years positive `key:"years" xml:",omitempty"`
}

type lockXML struct {
	ObjectLockEnabled string
	Retention         *retention `xml:"Rule>DefaultRetention"`
}

func encodeLock(b *bucket) ([]byte, error) {
	lock := lockXML{ObjectLockEnabled: "Enabled"}
	if r := value(b.Retention); r.Mode != "" {
		lock.Retention = &r
		if (r.Days == 0) == (r.Years == 0) {
			return nil, b.at("retention", errors.New("retention needs either days or years"))
		}
	}
	return toXML("ObjectLockConfiguration", lock)
}

func decodeLock(b *bucket, doc []byte) error {
	lock, err := fromXML[lockXML](doc)
	b.ObjectLock = new(lock.ObjectLockEnabled == "Enabled")
	return err
}

func decodeRetention(b *bucket, doc []byte) error {
	d, err := s3.ParseObjectLock(doc)
	if d != nil {
		b.Retention = &retention{string(d.Mode), positive(d.Days), positive(d.Years)}
	}
	return err
}

type encryption struct {
	Algorithm string `key:"algorithm" one-of:"AES256 aws:kms"`
	Key       string `key:"key"`
	BucketKey bool   `key:"bucket-key"`
	BlockSSEC bool   `key:"block-sse-c"`
}

func encodeEncryption(b *bucket) ([]byte, error) {
	e := &store.Encryption{Mode: store.EncryptionMode(b.Encryption.Algorithm), KeyID: b.Encryption.Key, BucketKey: &b.Encryption.BucketKey}
	if e.KeyID != "" && e.Mode != store.SSEKMS {
		return nil, errors.New("a key needs the algorithm aws:kms")
	}
	if b.Encryption.BlockSSEC {
		e.Blocked = []string{string(store.SSEC)}
	}
	var w s3.Writer
	w.Encryption(e)
	return w.B, nil
}

func decodeEncryption(b *bucket, doc []byte) error {
	e, err := s3.ParseEncryption(doc)
	if err == nil {
		b.Encryption = &encryption{string(e.Mode), e.KeyID, *e.BucketKey, slices.Contains(e.Blocked, string(store.SSEC))}
	}
	return err
}

func encodeOwnership(b *bucket) ([]byte, error) {
	return toXML("OwnershipControls", struct {
		Mode string `xml:"Rule>ObjectOwnership"`
	}{*b.Ownership})
}

func decodeOwnership(b *bucket, doc []byte) error {
	mode, err := s3.ParseOwnershipControls(doc)
	b.Ownership = &mode
	return err
}

func encodeTags(b *bucket) ([]byte, error) {
	var w s3.Writer
	w.Tags(b.Tags)
	return w.B, nil
}

func decodeTags(b *bucket, doc []byte) (err error) {
	b.Tags, err = s3.ParseTagging(doc, s3.BucketTagsMax)
	return err
}

type website struct {
	Index       *string `key:"index" xml:"IndexDocument>Suffix"`
	Error       *string `key:"error" xml:"ErrorDocument>Key"`
	RedirectAll *struct {
		HostName string `key:"host" required:"true"`
		Protocol string `key:"protocol" xml:",omitempty"`
	} `key:"redirect-all" xml:"RedirectAllRequestsTo"`
	Redirects *[]struct {
		IfPrefix *string `key:"if-prefix" xml:"Condition>KeyPrefixEquals"`
		IfStatus *int32  `key:"if-status" xml:"Condition>HttpErrorCodeReturnedEquals"`
		Protocol *string `key:"protocol" xml:"Redirect>Protocol"`
		Host     *string `key:"host" xml:"Redirect>HostName"`
		Prefix   *string `key:"prefix" xml:"Redirect>ReplaceKeyPrefixWith"`
		Key      *string `key:"key" xml:"Redirect>ReplaceKeyWith"`
		Status   *int32  `key:"status" xml:"Redirect>HttpRedirectCode"`
	} `key:"redirects" xml:"RoutingRules>RoutingRule"`
}

func encodeWebsite(b *bucket) ([]byte, error) {
	site := *b.Website
	if len(value(site.Redirects)) == 0 {
		site.Redirects = nil
	}
	doc, err := toXML("WebsiteConfiguration", site)
	if err != nil {
		return nil, err
	}
	return s3.CheckWebsite(doc)
}

func decodeWebsite(b *bucket, doc []byte) (err error) {
	b.Website, err = fromXML[website](doc)
	return err
}

func decodeReads(b *bucket, doc []byte) error {
	reads, err := fromXML[store.Reads](doc)
	b.Reads = new(cmp.Or(reads.String(), none))
	return err
}

type quota struct {
	Bytes   *size  `key:"bytes"`
	Objects *int64 `key:"objects"`
}

// over returns the quota that results from applying q. An omitted limit stays, but an empty table removes both.
func (q quota) over(present quota) *quota {
	if q == (quota{}) {
		return &q
	}
	return &quota{unlessZero(value(cmp.Or(q.Bytes, present.Bytes))), unlessZero(value(cmp.Or(q.Objects, present.Objects)))}
}

func decodeQuota(b *bucket, doc []byte) error {
	q, err := fromJSON[operate.Filled](doc)
	b.Quota = &quota{unlessZero(size(q.QuotaBytes)), unlessZero(int64(q.QuotaObjects))}
	return err
}

func decodeClass(b *bucket, doc []byte) error {
	c, err := fromJSON[operate.DefaultClass](doc)
	b.Class = &c.Class
	return err
}

func decodeAck(b *bucket, doc []byte) error {
	a, err := fromJSON[operate.Acknowledged](doc)
	b.Ack = &a.Ack
	return err
}

func decodeCompression(b *bucket, doc []byte) error {
	c, err := fromJSON[operate.Compression](doc)
	b.Compression = &c.On
	return err
}

// publicBlock lists the switches that are on. A file may say true or false for all.
type publicBlock []string

var publicSwitches = publicBlock{"BlockPublicAcls", "IgnorePublicAcls", "BlockPublicPolicy", "RestrictPublicBuckets"}

func (p *publicBlock) parse(text string) error {
	switch on, ok := booleans[strings.ToLower(text)]; {
	case !ok:
		*p = publicBlock{text}
	case on:
		*p = publicSwitches
	default:
		*p = publicBlock{}
	}
	return nil
}

func encodePublicBlock(b *bucket) ([]byte, error) {
	for _, name := range b.PublicBlock {
		if !slices.Contains(publicSwitches, name) {
			return nil, fmt.Errorf("want true, false or a list of %s, not %.40q", strings.Join(publicSwitches, ", "), name)
		}
	}
	var w s3.Writer
	w.Begin("PublicAccessBlockConfiguration")
	for _, name := range publicSwitches {
		w.Bool(name, slices.Contains(b.PublicBlock, name))
	}
	w.Close("PublicAccessBlockConfiguration")
	return w.B, nil
}

func decodePublicBlock(b *bucket, doc []byte) error {
	doc, err := s3.CheckPublicAccessBlock(doc)
	b.PublicBlock = slices.DeleteFunc(slices.Clone(publicSwitches), func(name string) bool { return !bytes.Contains(doc, []byte("<"+name+">true")) })
	return err
}

func encodePolicy(b *bucket) ([]byte, error) { return []byte(*b.Policy), nil }

func decodePolicy(b *bucket, doc []byte) error {
	b.Policy = new(document(doc).canonical())
	return nil
}

type logging struct {
	Bucket      string `key:"bucket" required:"true"`
	Prefix      string `key:"prefix"`
	PartitionBy string `key:"partition-by" one-of:"EventTime DeliveryTime"`
}

func encodeLogging(b *bucket) ([]byte, error) {
	var to *s3.Logging
	if l := *b.Logging; l != (logging{}) {
		to = &s3.Logging{Bucket: l.Bucket, Prefix: l.Prefix, Dates: l.PartitionBy}
	}
	var w s3.Writer
	w.Logging(to)
	return w.B, nil
}

func decodeLogging(b *bucket, doc []byte) error {
	l, err := s3.ParseLogging(doc)
	if l != nil {
		b.Logging = &logging{l.Bucket, l.Prefix, l.Dates}
	}
	return err
}
