package raycmd

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/mobula-dev/mobula/cmd/mobula/httpport"
	"github.com/mobula-dev/mobula/internal/yamlfile"
	"github.com/mobula-dev/mobula/services/rayapi"
)

const serveHelp = `Run Ray's "serve" commands. The commands deploy, status, config and shutdown use the HTTP port of the
cluster, so they also work from another machine. The commands run, build and start are those of
"mobula serve".

  serve deploy config.yaml
  serve status`

func newServe() *cobra.Command {
	cmd := &cobra.Command{
		Use: "serve", Short: "Deploy and inspect Serve applications", Long: serveHelp, Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.AddCommand(
		sameAsMobulaServe("run", "Serve an application, or the applications in a YAML file, until interrupted"),
		sameAsMobulaServe("build", "Write a YAML file for applications"),
		sameAsMobulaServe("start", "Start Serve on a running node, without applications"),
		newServeDeploy(), newServeStatus(), newServeConfig(), newServeShutdown(),
	)
	return cmd
}

// sameAsMobulaServe returns a command that runs the command of that name below "mobula serve".
func sameAsMobulaServe(name, short string) *cobra.Command {
	return &cobra.Command{
		Use: name, Short: short, DisableFlagParsing: true,
		RunE: func(cmd *cobra.Command, args []string) error {
			own, _, err := cmd.Root().Find([]string{"serve", name})
			if err != nil {
				return err
			}
			return own.RunE(own, args)
		},
	}
}

// overHTTP gives a command the flag --address, and makes it call run with a client.
func overHTTP(cmd *cobra.Command, run func(api *rayapi.Client, args []string) error) *cobra.Command {
	address := cmd.Flags().StringP("address", "a", "", httpport.AddressHelp)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		return withAPI(cmd, *address, "RAY_DASHBOARD_ADDRESS", func(api *rayapi.Client) error { return run(api, args) })
	}
	return cmd
}

// deployFlags are the flags with which "serve deploy" describes an application that has no file.
type deployFlags struct {
	name, workingDir, envFile, envJSON string
}

func newServeDeploy() *cobra.Command {
	var flags deployFlags
	cmd := &cobra.Command{
		Use:   "deploy FILE | deploy MODULE:NAME [key=value ...]",
		Short: "Send a configuration to the cluster, and return before it runs",
		Args:  cobra.MinimumNArgs(1),
	}
	f := cmd.Flags()
	f.StringVar(&flags.name, "name", "", "`name` of the application (default: default)")
	f.StringVar(&flags.workingDir, "working-dir", "",
		"`URI` of a zip file, or a directory on the head, in which the application is imported")
	f.StringVar(&flags.envFile, "runtime-env", "", "YAML `file` with the application's runtime environment")
	f.StringVar(&flags.envJSON, "runtime-env-json", "", "the runtime environment as `JSON`")
	return overHTTP(cmd, func(api *rayapi.Client, args []string) error {
		config, err := flags.config(args[0], args[1:])
		if err != nil {
			return usage(cmd, err)
		}
		if err := api.Deploy(cmd.Context(), config); err != nil {
			return err
		}
		_, err = fmt.Fprintln(cmd.OutOrStdout(),
			`Sent deploy request successfully. "serve status" shows when the applications run.`)
		return err
	})
}

// config returns the content of the file that target names, or of a file with the one application that target names.
func (f deployFlags) config(target string, arguments []string) (rayapi.Row, error) {
	if info, err := os.Stat(target); err == nil && !info.IsDir() || strings.HasSuffix(target, ".yaml") ||
		strings.HasSuffix(target, ".yml") {
		if f != (deployFlags{}) || len(arguments) > 0 {
			return nil, errors.New("with a file, the names, arguments and runtime environments must be in the file")
		}
		return yamlfile.Read(target)
	}
	env, err := f.runtimeEnv()
	args := rayapi.Row{}
	for _, argument := range arguments {
		key, value, ok := strings.Cut(argument, "=")
		if !ok {
			return nil, fmt.Errorf("the argument %q is not of the form key=value", argument)
		}
		args[key] = value
	}
	entry := rayapi.Row{"import_path": target, "args": args, "runtime_env": env}
	if f.name != "" {
		entry["name"] = f.name
	}
	return rayapi.Row{"applications": []rayapi.Row{entry}}, err
}

func (f deployFlags) runtimeEnv() (env rayapi.Row, err error) {
	switch {
	case f.envFile != "" && f.envJSON != "":
		err = errors.New("--runtime-env and --runtime-env-json cannot be combined")
	case f.envFile != "":
		env, err = yamlfile.Read(f.envFile)
	case f.envJSON != "":
		if json.Unmarshal([]byte(f.envJSON), &env) != nil || env == nil {
			err = errors.New("--runtime-env-json: want a JSON object")
		}
	default:
		env = rayapi.Row{}
	}
	if err == nil && f.workingDir != "" {
		env["working_dir"] = f.workingDir
	}
	return env, err
}

func newServeStatus() *cobra.Command {
	cmd := &cobra.Command{Use: "status", Short: "Show the applications and proxies of a cluster", Args: cobra.NoArgs}
	name := cmd.Flags().StringP("name", "n", "", "show only this application")
	return overHTTP(cmd, func(api *rayapi.Client, _ []string) error {
		details, err := api.ServeDetails(cmd.Context())
		switch app, exists := details.Applications[*name]; {
		case err != nil:
			return err
		case *name == "":
			return rayapi.WriteYAML(cmd.OutOrStdout(), details.Status())
		case !exists:
			return fmt.Errorf("there is no application %q", *name)
		default:
			return rayapi.WriteYAML(cmd.OutOrStdout(), app.Overview())
		}
	})
}

func newServeConfig() *cobra.Command {
	cmd := &cobra.Command{Use: "config", Short: "Show the deployed entries of YAML files", Args: cobra.NoArgs}
	only := cmd.Flags().StringP("name", "n", "", "show only this application")
	return overHTTP(cmd, func(api *rayapi.Client, _ []string) error {
		details, err := api.ServeDetails(cmd.Context())
		if err != nil {
			return err
		}
		var documents []string
		for _, name := range slices.Sorted(maps.Keys(details.Applications)) {
			if config := details.Applications[name].Config; config != nil && (*only == "" || *only == name) {
				var text strings.Builder
				if err := rayapi.WriteYAML(&text, config); err != nil {
					return err
				}
				documents = append(documents, text.String())
			}
		}
		if len(documents) == 0 {
			documents = []string{"No configuration was found.\n"}
		}
		_, err = fmt.Fprint(cmd.OutOrStdout(), strings.Join(documents, "---\n"))
		return err
	})
}

func newServeShutdown() *cobra.Command {
	cmd := &cobra.Command{
		Use: "shutdown", Short: "Delete all applications of a cluster, and stop Serve", Args: cobra.NoArgs,
	}
	yes := cmd.Flags().BoolP("yes", "y", false, "do not ask for confirmation")
	return overHTTP(cmd, func(api *rayapi.Client, _ []string) error {
		if !*yes {
			cmd.PrintErr("Delete all Serve applications of this cluster? [y/N] ")
			var answer string
			_, _ = fmt.Fscanln(cmd.InOrStdin(), &answer) // No answer means no.
			if !strings.EqualFold(answer, "y") && !strings.EqualFold(answer, "yes") {
				return errors.New("nothing was deleted")
			}
		}
		if err := api.ShutDownServe(cmd.Context()); err != nil {
			return err
		}
		_, err := fmt.Fprintln(cmd.OutOrStdout(), "Serve is shut down.")
		return err
	})
}
