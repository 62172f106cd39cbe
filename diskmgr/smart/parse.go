package smart

import (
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
	f := Facts{
		Version: Version, Serial: o.Serial, Model: o.Model, Protocol: o.Device.Protocol,
		Reallocated: Unknown, Pending: Unknown, Uncorrectable: Unknown, LinkCRC: Unknown, Wear: Unknown,
		Temperature: or(o.Temperature.Current), SelfTestFailed: selfTestFailed(p, o.Smartctl.ExitStatus),
		Unassessed: !o.assessed(),
	}
	if f.Model == "" {
		f.Model = o.ScsiModel
	}
	// smartctl fails an NVMe disk for any bit of its critical warning, heat among them: the
	// bits are judged below.
	warned := o.Nvme != nil && o.Nvme.CriticalWarning != 0
	if s := o.SmartStatus; s != nil && s.Passed != nil && !*s.Passed && !warned {
		if s.Scsi.ASC == scsiWarning {
			f.Warning = s.Scsi.Words
		} else {
			f.Failing, f.Verdict = true, s.Scsi.Words
		}
	}
	switch {
	case o.Nvme != nil:
		o.nvme(&f)
	case len(o.Attributes.Table) > 0 || len(o.Statistics.Pages) > 0:
		o.ata(&f)
	default:
		o.scsi(&f)
	}
	if f.Temperature == 0 { // what a disk without a sensor reports
		f.Temperature = Unknown
	}
	if f.Unassessed && max(f.Reallocated, f.Pending, f.Uncorrectable, f.Wear) == Unknown && len(f.Concerns()) == 0 {
		return Facts{}, ashlar.E(op, "", ashlar.Unavailable, errors.New("the disk has no SMART data"))
	}
	return f, nil
}

func (o *output) ata(f *Facts) {
	var failed, usage []string
	reported, found := int64(Unknown), int64(Unknown) // to the host; by the disk itself
	for _, a := range o.Attributes.Table {
		raw := a.errorCount()
		switch a.ID {
		case 5:
			f.Reallocated = raw
		case 197:
			if raw == 1 && o.pendingFlips(&a) {
				raw = 0
			}
			f.Pending = raw
		case 187:
			reported = raw
		case 198:
			found = raw
		case 199:
			f.LinkCRC = raw
		}
		switch {
		case a.WhenFailed != "now":
		case a.Flags.Prefailure != nil && !*a.Flags.Prefailure:
			usage = append(usage, a.Name)
		default:
			failed = append(failed, a.Name)
		}
	}
	f.Reallocated = o.errorCount(reallocatedSectors, f.Reallocated)
	f.Pending = o.errorCount(pendingSectors, f.Pending)
	f.LinkCRC = o.errorCount(interfaceCRCErrors, f.LinkCRC)
	f.Wear = o.ataWear()
	reported = o.errorCount(reportedUncorrectable, reported)
	f.Uncorrectable, f.LesserUncorrectable = max(reported, found), max(0, min(reported, found))
	if len(usage) > 0 {
		f.Warning = "a usage attribute has reached its threshold: " + strings.Join(usage, ", ")
	}
	if len(failed) > 0 {
		f.Failing, f.Verdict = true, "below its threshold: "+strings.Join(failed, ", ")
	}
}

// warnings are the bits of the critical warning of an NVMe disk.
var warnings = []string{"few spare blocks are left", "", "its reliability is degraded", "the medium is read-only", "the backup of its memory has failed"}

func (o *output) nvme(f *Facts) {
	f.Uncorrectable = or(o.Nvme.MediaErrors)
	f.Wear = or(o.Nvme.PercentageUsed, o.Endurance.Percent)
	if f.Temperature == Unknown {
		f.Temperature = or(o.Nvme.Temperature)
	}
	switch bits := o.Nvme.CriticalWarning; {
	case bits>>len(warnings) != 0:
		f.Warning = fmt.Sprintf("critical warning %#x", bits)
	case bits&(1<<1) != 0:
		f.Warning = "its temperature is outside its limits"
	}
	var words []string
	for bit, text := range warnings { // bit 1 is heat, which predicts no failure
		if text != "" && o.Nvme.CriticalWarning>>bit&1 != 0 {
			words = append(words, text)
		}
	}
	if len(words) > 0 {
		f.Failing, f.Verdict = true, strings.Join(words, ", ")
	}
}

func (o *output) scsi(f *Facts) {
	f.Reallocated = or(o.Grown)
	f.Pending = or(o.Pending.Count)
	f.Wear = or(o.ScsiEndurance, o.Endurance.Percent)
	for _, log := range []string{"read", "write", "verify"} {
		if n := o.Errors[log].Uncorrected; n != nil {
			f.Uncorrectable = max(f.Uncorrectable, 0)
			f.Uncorrectable = min(f.Uncorrectable, math.MaxInt64-int64(*n)) + int64(*n)
		}
	}
}
