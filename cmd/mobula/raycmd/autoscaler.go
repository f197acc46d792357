package raycmd

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"time"

	"github.com/spf13/cobra"

	"github.com/mobula-dev/mobula/agent"
	"github.com/mobula-dev/mobula/agent/raynode"
	"github.com/mobula-dev/mobula/services/autoscaler"
)

const kubeRayAutoscalerHelp = `Scale the worker groups of a RayCluster. The KubeRay operator runs this command in the head pod of a
cluster that has enableInTreeAutoscaling. It uses the pod's service account and the cluster's token.

  mobula ray kuberay-autoscaler --cluster-name example --cluster-namespace default`

func newKubeRayAutoscaler() *cobra.Command {
	var cfg autoscaler.KubeRayConfig
	cmd := &cobra.Command{
		Use:   "kuberay-autoscaler",
		Short: "Scale a RayCluster from its head pod",
		Long:  kubeRayAutoscalerHelp,
		Args:  cobra.NoArgs,
	}
	f := cmd.Flags()
	f.StringVar(&cfg.Name, "cluster-name", "", "`name` of the RayCluster")
	f.StringVar(&cfg.Namespace, "cluster-namespace", "", "Kubernetes `namespace` of the RayCluster")
	f.DurationVar(&cfg.StartTimeout, "start-timeout", 20*time.Minute,
		"how long a pod may take to join before it is deleted")
	f.StringVar(&cfg.AccountDir, "service-account-dir", autoscaler.ServiceAccountDir,
		"`directory` with the files token and ca.crt")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		cfg.Host, cfg.Port = os.Getenv("KUBERNETES_SERVICE_HOST"), os.Getenv("KUBERNETES_SERVICE_PORT")
		switch {
		case cfg.Name == "" || cfg.Namespace == "":
			return usage(cmd, errors.New("give --cluster-name and --cluster-namespace"))
		case cfg.StartTimeout < time.Second:
			return usage(cmd, fmt.Errorf("--start-timeout %v: want at least 1s", cfg.StartTimeout))
		case cfg.Host == "" || cfg.Port == "":
			return errors.New(
				`KUBERNETES_SERVICE_HOST and KUBERNETES_SERVICE_PORT are not set, so this is not a pod. Outside Kubernetes, use "mobula autoscale"`,
			)
		}
		provider, err := autoscaler.NewKubeRay(cfg)
		if err != nil {
			return err
		}
		defer provider.Close()
		ctx, cancel := context.WithCancel(cmd.Context())
		defer cancel()
		defer agent.OnSignal(func(os.Signal) { cancel() })()
		dial := func(ctx context.Context) (autoscaler.Client, error) {
			head, err := provider.HeadAddress(ctx)
			if err != nil {
				return nil, err
			}
			return raynode.Dial(ctx, head, "")
		}
		return autoscaler.Run(ctx, autoscaler.Config{
			Dial: dial, Provider: provider, Logger: slog.New(slog.NewTextHandler(cmd.ErrOrStderr(), nil)),
		})
	}
	return cmd
}
