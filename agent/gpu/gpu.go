// Package gpu finds the NVIDIA and AMD GPUs that this process may use, and reads the load of NVIDIA's.
//
// It reads NVIDIA's directory in /proc, which takes microseconds. If that directory is hidden, it runs nvidia-smi with
// a timeout. It loads no driver library. Like CUDA, it ignores the GPUs that CUDA_VISIBLE_DEVICES leaves out.
package gpu

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// Device is one GPU.
type Device struct {
	// Name of the product, such as "NVIDIA H200".
	Name string
	// UUID is the driver's id for the GPU, "GPU-…", or empty if it is not known.
	UUID string
}

// Environment is the variable that says which GPUs a process may use.
const Environment = "CUDA_VISIBLE_DEVICES"

// askTimeout limits nvidia-smi, which takes seconds if the driver has to initialize a GPU. The whole node must start
// within a minute.
const askTimeout = 40 * time.Second

// Detect returns the NVIDIA GPUs that this process may use, in the order of CUDA_VISIBLE_DEVICES, or else in bus order.
// On a machine without NVIDIA's driver it returns no GPUs and no error.
func Detect(ctx context.Context) ([]Device, error) {
	all, err := All(ctx)
	if err != nil {
		return nil, err
	}
	visible, set := os.LookupEnv(Environment)
	if !set {
		return all, nil
	}
	if strings.Contains(visible, "GPU-") && slices.ContainsFunc(all, lacksUUID) {
		named, err := ask(ctx)
		if err != nil {
			return nil, err
		}
		all = withUUIDs(all, named)
	}
	return Visible(all, visible), nil
}

// lacksUUID reports whether the driver has not yet read a GPU's UUID, and shows question marks instead.
func lacksUUID(d Device) bool { return strings.Contains(d.UUID, "?") }

// withUUIDs returns the GPUs as nvidia-smi listed them, with their UUIDs, if it listed all of them. Both lists are in
// bus order.
func withUUIDs(all, named []Device) []Device {
	if len(named) != len(all) {
		return all
	}
	return named
}

// All returns the GPUs that this process may open, whatever CUDA_VISIBLE_DEVICES says.
func All(ctx context.Context) ([]Device, error) {
	if devices := fromProc(os.DirFS("/"), mayOpen); len(devices) > 0 {
		return devices, nil
	}
	return ask(ctx)
}

// ask runs nvidia-smi, if it is installed.
func ask(ctx context.Context) ([]Device, error) {
	program, err := exec.LookPath("nvidia-smi")
	if err != nil {
		return nil, nil
	}
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, program, "-L")
	cmd.WaitDelay = time.Second
	out, err := cmd.Output()
	if ctx.Err() != nil {
		return nil, fmt.Errorf("ask nvidia-smi for GPUs: no answer within %v", askTimeout)
	}
	if err != nil {
		return nil, nil // installed, but without a driver or a device
	}
	return parseList(out), nil
}

// Visible returns the devices that a value of CUDA_VISIBLE_DEVICES selects. The value lists indexes or UUID prefixes,
// and is read up to the first entry that matches no device. A MIG instance counts as a device.
func Visible(all []Device, value string) []Device {
	var out []Device
	seen := make(map[int]bool)
	for word := range strings.SplitSeq(value, ",") {
		word = strings.TrimSpace(word)
		if strings.HasPrefix(word, "MIG-") {
			out = append(out, Device{Name: mig(all), UUID: word})
			continue
		}
		i, err := strconv.Atoi(word)
		if err != nil {
			i = slices.IndexFunc(all, func(d Device) bool {
				return strings.HasPrefix(word, "GPU-") && strings.HasPrefix(d.UUID, word)
			})
		}
		if i < 0 || i >= len(all) || seen[i] {
			break
		}
		seen[i] = true
		out = append(out, all[i])
	}
	return out
}

func mig(all []Device) string {
	if len(all) > 0 {
		return all[0].Name
	}
	return ""
}

// mayOpen reports whether this process may open a device file. access(2) applies the same rules of the device control
// group as open(2). Opening the file would initialize an idle GPU, which can take seconds.
func mayOpen(file string) bool { return unix.Access(file, unix.R_OK|unix.W_OK) == nil }

// fromProc reads the driver's directory, which lists all GPUs of the machine, and returns the GPUs whose device files
// may be opened. A container lacks the files of other GPUs, and Slurm and LSF forbid opening them. CUDA numbers only
// the remaining GPUs, from 0.
func fromProc(root fs.FS, mayOpen func(file string) bool) []Device {
	const dir = "proc/driver/nvidia/gpus"
	entries, err := fs.ReadDir(root, dir) // sorted by bus address
	if err != nil {
		return nil
	}
	var devices []Device
	for _, e := range entries {
		text, err := fs.ReadFile(root, path.Join(dir, e.Name(), "information"))
		if err != nil {
			continue
		}
		d, minor := parseInformation(text)
		if minor == "" {
			continue
		}
		if mayOpen("/dev/nvidia" + minor) {
			devices = append(devices, d)
		}
	}
	return devices
}

func parseInformation(text []byte) (d Device, minor string) {
	for line := range bytes.Lines(text) {
		name, value, _ := strings.Cut(string(line), ":")
		value = strings.TrimSpace(value)
		switch strings.TrimSpace(name) {
		case "Model":
			d.Name = value
		case "GPU UUID":
			d.UUID = value
		case "Device Minor":
			minor = value
		}
	}
	return d, minor
}

// parseList parses the output of nvidia-smi -L: "GPU 0: NVIDIA H200 (UUID: GPU-…)", and indented lines for MIG
// instances.
func parseList(out []byte) []Device {
	var devices []Device
	for scan := bufio.NewScanner(bytes.NewReader(out)); scan.Scan(); {
		line := scan.Text()
		rest, ok := strings.CutPrefix(line, "GPU ")
		if !ok {
			continue
		}
		_, rest, ok = strings.Cut(rest, ": ")
		if !ok {
			continue
		}
		name, uuid, _ := strings.Cut(rest, " (UUID: ")
		devices = append(devices, Device{
			Name: strings.TrimSpace(name), UUID: strings.TrimSuffix(strings.TrimSpace(uuid), ")"),
		})
	}
	return devices
}

// model finds the model in a product's name: the words in capitals up to the first with a digit.
var model = regexp.MustCompile(`^\w+\s+((?:[A-Z]+\s+)*[A-Z0-9]*\d[A-Z0-9]*)`)

// Type derives from a product name the accelerator type that programs request, such as "H200", "A100" or
// "RTX-PRO-6000". It gives the same results as Ray. An empty name gives an empty type.
func Type(name string) string {
	if m := model.FindStringSubmatch(name); len(m) > 1 && len(m[1]) > 1 {
		return strings.Join(strings.Split(m[1], " "), "-")
	}
	name = strings.TrimSpace(strings.TrimPrefix(name, "NVIDIA "))
	return strings.ReplaceAll(name, " ", "-")
}
