package smart

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	"ashlar"
)

// output is what of smartctl's JSON is looked at. Everything may be missing.
type output struct {
	Smartctl struct {
		ExitStatus int `json:"exit_status"`
		Messages   []struct {
			String   string `json:"string"`
			Severity string `json:"severity"`
		} `json:"messages"`
	} `json:"smartctl"`
	Device struct {
		Protocol string `json:"protocol"`
	} `json:"device"`
	Model     string `json:"model_name"`
	ScsiModel string `json:"scsi_model_name"`
	Serial    string `json:"serial_number"`
	Firmware  string `json:"firmware_version"`
	// RotationRate is 0 for an SSD.
	RotationRate number `json:"rotation_rate"`
	SmartSupport struct {
		Available *bool `json:"available"`
	} `json:"smart_support"`
	SmartStatus *struct {
		Passed *bool `json:"passed"`
		Scsi   struct {
			Words string `json:"ie_string"`
			ASC   int    `json:"asc"`
		} `json:"scsi"`
	} `json:"smart_status"`
	Temperature struct {
		Current *number `json:"current"`
	} `json:"temperature"`
	Endurance struct {
		Percent *number `json:"current_percent"`
	} `json:"endurance_used"`
	Attributes struct {
		Table []attribute `json:"table"`
	} `json:"ata_smart_attributes"`
	Statistics statistics `json:"ata_device_statistics"`
	Nvme       *struct {
		CriticalWarning number  `json:"critical_warning"`
		PercentageUsed  *number `json:"percentage_used"`
		MediaErrors     *number `json:"media_errors"`
		Temperature     *number `json:"temperature"`
	} `json:"nvme_smart_health_information_log"`
	Grown   *number `json:"scsi_grown_defect_list"`
	Pending struct {
		Count *number `json:"count"`
	} `json:"scsi_pending_defects"`
	ScsiEndurance *number `json:"scsi_percentage_used_endurance_indicator"`
	Errors        map[string]struct {
		Uncorrected *number `json:"total_uncorrected_errors"`
	} `json:"scsi_error_counter_log"`
}

type attribute struct {
	ID         int    `json:"id"`
	Name       string `json:"name"`
	Value      number `json:"value"`
	WhenFailed string `json:"when_failed"`
	Flags      struct {
		Prefailure *bool `json:"prefailure"`
	} `json:"flags"`
	Raw struct {
		Value number `json:"value"`
		Text  string `json:"string"`
	} `json:"raw"`
}

// notErrors are the names in smartctl's drive database of attributes that have the id of an error
// count, and another meaning.
var notErrors = []string{"Host_Reads_GiB", "Read_Sectors_Tot_Ct", "Not_In_Use", "Unknown_JMF_Attribute"}

// errorCount returns the raw value as a number of errors, or Unknown. Some disks pack further
// numbers into it, which smartctl prints as "3 (2000 0)" or "3/91234".
func (a *attribute) errorCount() int64 {
	if slices.Contains(notErrors, a.Name) {
		return Unknown
	}
	if end := strings.IndexAny(a.Raw.Text, "(/"); end > 0 {
		if n, err := strconv.ParseUint(strings.TrimSpace(a.Raw.Text[:end]), 10, 32); err == nil {
			return int64(n)
		}
	}
	return int64(a.Raw.Value)
}

// pendingFlips reports whether the count of pending sectors goes to 1 and back in normal operation.
func (o *output) pendingFlips(a *attribute) bool {
	return a.Name == "Current_Pending_ECC_Cnt" || a.Name == "Bogus_Current_Pend_Sect" || strings.Contains(o.Model, "MX500")
}

// assessed reports whether the output has the disk's own assessment. A virtual disk passes without having one.
func (o *output) assessed() bool {
	if o.SmartStatus == nil || o.SmartStatus.Passed == nil {
		return o.Nvme != nil
	}
	return !*o.SmartStatus.Passed || o.SmartSupport.Available == nil || *o.SmartSupport.Available
}

// number is a count, however it is written: NVMe counts in 128 bits, which
// smartctl prints as a number where it fits, and else as a string beside it.
type number int64

func (n *number) UnmarshalJSON(b []byte) error {
	var f float64
	if err := json.Unmarshal(b, &f); err != nil {
		return err
	}
	switch {
	case f < 0:
		*n = 0 // no count is; some firmware says so of a temperature
	case f >= math.MaxInt64:
		*n = math.MaxInt64
	default:
		*n = number(f)
	}
	return nil
}

func or(values ...*number) int64 {
	for _, v := range values {
		if v != nil {
			return int64(*v)
		}
	}
	return Unknown
}

// notAsked are the bits of smartctl's exit status that mean that the disk was not
// asked: bad arguments, and a device that could not be opened.
const notAsked = 1<<0 | 1<<1

// scsiWarning is the additional sense code of a warning, such as heat. smartctl fails the disk for
// it, as it does for a predicted failure.
const scsiWarning = 0x0b

// Parse reads the output of smartctl --json --all --log=devstat, of ATA,
// SCSI and NVMe disks. Kinds: Unavailable if smartctl could not ask the disk, in
// its own words; Invalid if this is not its output.
func Parse(p []byte) (Facts, error) {
	const op = "smart: parse"
	var o output
	if err := json.Unmarshal(p, &o); err != nil {
		return Facts{}, ashlar.E(op, "", ashlar.Invalid, err)
	}
	if o.Smartctl.ExitStatus&notAsked != 0 {
		words := []string{fmt.Sprintf("exit status %d", o.Smartctl.ExitStatus)}
		for _, m := range o.Smartctl.Messages {
			words = append(words, m.String)
		}
		return Facts{}, ashlar.E(op, "", ashlar.Unavailable, errors.New(strings.Join(words, ": ")))
	}
	r := o.reading(p)
	f := Facts{
		Version: Version, Serial: o.Serial, Model: cmp.Or(o.Model, o.ScsiModel), Protocol: o.Device.Protocol,
		Reallocated: r.reallocated.credible(r.ssd).total(), Pending: r.pending.credible(r.ssd).total(),
		Uncorrectable: r.uncorrectable.credible(r.ssd).total(), LinkCRC: r.linkCRC.credible(r.ssd).total(),
		Wear: r.wear.percent(), Temperature: or(o.Temperature.Current), reading: r,
	}
	f.setFindings(r.findings)
	if f.Temperature == Unknown && o.Nvme != nil {
		f.Temperature = or(o.Nvme.Temperature)
	}
	if f.Temperature == 0 { // what a disk without a sensor reports
		f.Temperature = Unknown
	}
	if !o.assessed() && max(f.Reallocated, f.Pending, f.Uncorrectable, f.Wear) == Unknown && len(f.Concerns()) == 0 {
		return Facts{}, ashlar.E(op, "", ashlar.Unavailable, errors.New("the disk has no SMART data"))
	}
	return f, nil
}

// reading takes the text that o was decoded from.
func (o *output) reading(text []byte) *reading {
	r := &reading{
		findings: findings{}, reallocated: counts{}, pending: counts{}, uncorrectable: counts{}, linkCRC: counts{},
		wear: wearSources{indicator: Unknown, vendor: Unknown}, ssd: o.RotationRate == 0,
	}
	if failed, known := selfTestFailed(text, o.Smartctl.ExitStatus); known {
		r.findings[fromSelfTests] = finding{Failed: failed}
	}
	if o.assessed() {
		r.findings[fromAssessment] = o.assessment()
	}
	switch {
	case o.Nvme != nil:
		r.uncorrectable.set(fromPrimary, or(o.Nvme.MediaErrors))
		r.wear.vendor = or(o.Nvme.PercentageUsed, o.Endurance.Percent)
	case len(o.Attributes.Table) > 0 || len(o.Statistics.Pages) > 0:
		o.ata(r)
	default:
		o.scsi(r)
	}
	return r
}

func (o *output) assessment() finding {
	switch s := o.SmartStatus; {
	case o.Nvme != nil && o.Nvme.CriticalWarning != 0: // smartctl fails the disk for any bit, heat among them
		return nvmeFinding(o.Nvme.CriticalWarning)
	case s == nil || s.Passed == nil || *s.Passed:
		return finding{}
	case s.Scsi.ASC == scsiWarning:
		return finding{Warning: s.Scsi.Words}
	default:
		return finding{Failed: true, Verdict: s.Scsi.Words}
	}
}

func (o *output) ata(r *reading) {
	var failed, usage []string
	for _, a := range o.Attributes.Table {
		raw := a.errorCount()
		switch a.ID {
		case 5:
			r.reallocated.set(fromPrimary, raw)
		case 197:
			if raw == 1 && o.pendingFlips(&a) {
				raw = 0
			}
			r.pending.set(fromPrimary, raw)
		case 187: // reported to the host
			r.uncorrectable.set(fromPrimary, raw)
		case 198:
			r.uncorrectable.set(fromOfflineScan, raw)
		case 199:
			r.linkCRC.set(fromPrimary, raw)
		}
		switch {
		case a.WhenFailed != "now":
		case a.Flags.Prefailure != nil && !*a.Flags.Prefailure:
			usage = append(usage, a.Name)
		default:
			failed = append(failed, a.Name)
		}
	}
	r.reallocated.set(fromStatistics, o.Statistics.errorCount(reallocatedSectors))
	r.pending.set(fromStatistics, o.Statistics.errorCount(pendingSectors))
	r.uncorrectable.set(fromStatistics, o.Statistics.errorCount(reportedUncorrectable))
	r.linkCRC.set(fromStatistics, o.Statistics.errorCount(interfaceCRCErrors))
	r.wear = o.ataWear()
	var f finding
	if len(usage) > 0 {
		f.Warning = "a usage attribute has reached its threshold: " + strings.Join(usage, ", ")
	}
	if len(failed) > 0 {
		f.Failed, f.Verdict = true, "below its threshold: "+strings.Join(failed, ", ")
	}
	if len(o.Attributes.Table) > 0 {
		r.findings[fromAttributes] = f
	}
}

// warnings are the bits of the critical warning of an NVMe disk.
var warnings = []string{"few spare blocks are left", "", "its reliability is degraded", "the medium is read-only", "the backup of its memory has failed"}

func nvmeFinding(bits number) (f finding) {
	switch {
	case bits>>len(warnings) != 0:
		f.Warning = fmt.Sprintf("critical warning %#x", bits)
	case bits&(1<<1) != 0:
		f.Warning = "its temperature is outside its limits"
	}
	var words []string
	for bit, text := range warnings { // bit 1 is heat, which predicts no failure
		if text != "" && bits>>bit&1 != 0 {
			words = append(words, text)
		}
	}
	f.Failed, f.Verdict = len(words) > 0, strings.Join(words, ", ")
	return f
}

func (o *output) scsi(r *reading) {
	r.reallocated.set(fromPrimary, or(o.Grown))
	r.pending.set(fromPrimary, or(o.Pending.Count))
	r.wear.vendor = or(o.ScsiEndurance, o.Endurance.Percent)
	for _, log := range scsiErrorLogs {
		r.uncorrectable.set(log, or(o.Errors[string(log)].Uncorrected))
	}
}
