package client

import (
	"archive/zip"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"

	"github.com/mobula-dev/mobula/internal/textfile"
	"github.com/mobula-dev/mobula/internal/yamlfile"
	"github.com/mobula-dev/mobula/services/jobs/submission"
)

// defaultExcludes are never uploaded, unless RAY_OVERRIDE_RUNTIME_ENV_DEFAULT_EXCLUDES lists others.
const defaultExcludes = ".git,.venv,venv,__pycache__"

var errTooLarge = fmt.Errorf(
	"its archive is larger than %d MiB: leave files out with .gitignore, .rayignore or excludes",
	submission.PackageBytesMax>>20,
)

// ReadRuntimeEnv reads a runtime environment from a YAML file.
func ReadRuntimeEnv(path string) (submission.RuntimeEnv, error) {
	fields, err := yamlfile.Read(path)
	if err != nil {
		return nil, fmt.Errorf("read the runtime environment: %w", err)
	}
	env := make(submission.RuntimeEnv, len(fields))
	for name, value := range fields {
		if env[name], err = json.Marshal(value); err != nil {
			return nil, fmt.Errorf("read the runtime environment: %s: %s: %w", path, name, err)
		}
	}
	return env, nil
}

// uploadLocalFiles returns a runtime environment that names no file of this machine. Fields of a wrong type are left
// for the server to refuse.
func (c *Client) uploadLocalFiles(ctx context.Context, env submission.RuntimeEnv) (_ submission.RuntimeEnv, err error) {
	var excludes, modules []string
	var dir string
	if env.Has("excludes") && json.Unmarshal(env["excludes"], &excludes) != nil {
		return nil, errors.New("runtime_env.excludes must be an array of strings")
	}
	defaults, overridden := os.LookupEnv("RAY_OVERRIDE_RUNTIME_ENV_DEFAULT_EXCLUDES")
	if !overridden {
		defaults = defaultExcludes
	}
	excludes = append(strings.Split(defaults, ","), excludes...)
	if json.Unmarshal(env["working_dir"], &dir) == nil && dir != "" {
		if dir, err = c.upload(ctx, dir, false, excludes); err != nil {
			return nil, err
		}
		env = env.With("working_dir", dir)
	}
	if json.Unmarshal(env["py_modules"], &modules) == nil && len(modules) > 0 {
		for i, module := range modules {
			if modules[i], err = c.upload(ctx, module, true, excludes); err != nil {
				return nil, err
			}
		}
		env = env.With("py_modules", modules)
	}
	if env, err = inlineConda(env); err != nil {
		return nil, err
	}
	return inlineRequirements(env)
}

// inlineConda replaces the path of an environment.yml by the file's content.
func inlineConda(env submission.RuntimeEnv) (submission.RuntimeEnv, error) {
	var path string
	_ = json.Unmarshal(env["conda"], &path) // Any other type is not a path.
	if extension := filepath.Ext(path); extension != ".yml" && extension != ".yaml" {
		return env, nil
	}
	fields, err := ReadRuntimeEnv(path)
	if err != nil {
		return nil, err
	}
	return env.With("conda", fields), nil
}

// inlineRequirements replaces the path of a requirements file by the file's lines.
func inlineRequirements(env submission.RuntimeEnv) (submission.RuntimeEnv, error) {
	for _, tool := range []string{"pip", "uv"} {
		var path string
		options := submission.RuntimeEnv{}
		if json.Unmarshal(env[tool], &options) != nil {
			options = submission.RuntimeEnv{"packages": env[tool]}
		}
		if json.Unmarshal(options["packages"], &path) != nil || path == "" {
			continue
		}
		text, err := os.ReadFile(path)
		if err != nil {
			return nil, fmt.Errorf("read the requirements of runtime_env.%s: %w", tool, err)
		}
		packages := []string{}
		for line := range strings.Lines(textfile.Decode(text)) {
			if line = strings.TrimSpace(line); line != "" {
				packages = append(packages, line)
			}
		}
		env = env.With(tool, options.With("packages", packages))
	}
	return env, nil
}

// upload uploads a directory, a module, a zip file or a wheel, unless the server has it, and returns its URI. A URI is
// returned as it is.
func (c *Client) upload(ctx context.Context, source string, isModule bool, excludes []string) (uri string, err error) {
	if strings.Contains(source, "://") {
		return source, nil
	}
	name, err := c.uploadPath(ctx, source, isModule, excludes)
	if err != nil {
		return "", fmt.Errorf("upload %s: %w", source, err)
	}
	return submission.PackageScheme + name, nil
}

func (c *Client) uploadPath(
	ctx context.Context, source string, isModule bool, excludes []string,
) (name string, err error) {
	f, err := os.CreateTemp("", "mobula-package-")
	if err != nil {
		return "", err
	}
	defer f.Close() //nolint:errcheck // it is deleted already
	if err := os.Remove(f.Name()); err != nil {
		return "", err
	}
	digest := sha256.New()
	out := &limitedWriter{to: io.MultiWriter(f, digest)}
	extension, err := pack(out, source, isModule, excludes)
	if err != nil {
		return "", err
	}
	name = "_ray_pkg_" + hex.EncodeToString(digest.Sum(nil)[:16]) + extension
	path := "/api/packages/gcs/" + name
	err = c.call(ctx, http.MethodGet, path, nil, nil)
	if refusal, refused := errors.AsType[*StatusError](err); refused && refusal.Status == http.StatusNotFound {
		err = c.call(ctx, http.MethodPut, path, io.NewSectionReader(f, 0, out.written), nil)
	}
	return name, err
}

// pack writes the package of a local path, and returns the extension of its name. The same files give the same bytes.
// The package of a module contains the module's own directory, and that of a working directory does not.
func pack(out io.Writer, source string, isModule bool, excludes []string) (extension string, err error) {
	if source, err = filepath.Abs(source); err != nil {
		return "", err
	}
	info, err := os.Stat(source)
	if err != nil {
		return "", err
	}
	archive := zip.NewWriter(out)
	switch extension = filepath.Ext(source); {
	case info.IsDir():
		prefix := ""
		if isModule {
			prefix = filepath.Base(source) + "/"
		}
		err = walk(source, excludes, func(name string, info os.FileInfo) error {
			return add(archive, prefix+name, filepath.Join(source, name), info)
		})
	case extension == ".zip" || extension == ".whl" && isModule:
		return extension, copyFile(out, source)
	case extension == ".py" && isModule:
		err = add(archive, filepath.Base(source), source, info)
	default:
		err = errors.New(
			"a working directory must be a directory or a .zip file, and a module may also be a .py or .whl file",
		)
	}
	if err != nil {
		return "", err
	}
	return ".zip", archive.Close()
}

func add(archive *zip.Writer, name, path string, info os.FileInfo) error {
	if info.IsDir() {
		_, err := archive.Create(name + "/")
		return err
	}
	header := &zip.FileHeader{Name: name, Method: zip.Deflate}
	header.SetMode(0o644 | info.Mode()&0o100)
	w, err := archive.CreateHeader(header)
	if err != nil {
		return err
	}
	return copyFile(w, path)
}

func copyFile(w io.Writer, path string) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close() //nolint:errcheck // it is only read
	_, err = io.Copy(w, f)
	return err
}

// limitedWriter fails when a package becomes too large.
type limitedWriter struct {
	to      io.Writer
	written int64
}

// Write implements io.Writer.
func (w *limitedWriter) Write(p []byte) (int, error) {
	if w.written += int64(len(p)); w.written > submission.PackageBytesMax {
		return 0, errTooLarge
	}
	return w.to.Write(p)
}
