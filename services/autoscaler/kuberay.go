package autoscaler

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"net/url"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/mobula-dev/mobula/services/autoscaler/decision"
)

const (
	// kubeRayInterval is the pause between rounds. Each round makes two requests to the API server.
	kubeRayInterval = 2 * time.Second
	// podsPerPage is how many pods one request lists.
	podsPerPage = 250
	// conservativeStartingMin is how many pods may always be starting in the conservative upscaling mode.
	conservativeStartingMin = 5
)

// KubeRayConfig configures NewKubeRay.
type KubeRayConfig struct {
	// Name and Namespace identify the RayCluster.
	Name, Namespace string
	// Host and Port are those of the API server.
	Host, Port string
	// AccountDir has the files "token" and "ca.crt" of a service account.
	AccountDir string
	// StartTimeout is how long a pod may take to join.
	StartTimeout time.Duration
}

// KubeRay is the Provider that scales the worker groups of a RayCluster. The KubeRay operator creates and deletes the
// pods.
//
// Its instances are the worker pods, and a placeholder for each replica whose pod does not exist yet. It keeps no state
// of its own: each change is one patch of the RayCluster, which fails if the group has changed since it was read.
type KubeRay struct {
	cfg KubeRayConfig
	api *kubeAPI

	mu      sync.Mutex // guards the fields below, and is held during a patch, because each patch builds on the last
	cluster rayCluster
	pods    map[string][]pod // by group
}

// NewKubeRay returns the provider for a RayCluster.
func NewKubeRay(cfg KubeRayConfig) (*KubeRay, error) {
	api, err := newKubeAPI(net.JoinHostPort(cfg.Host, cfg.Port), cfg.AccountDir)
	if err != nil {
		return nil, err
	}
	return &KubeRay{cfg: cfg, api: api}, nil
}

// Close closes the connections to the API server.
func (k *KubeRay) Close() { k.api.client.CloseIdleConnections() }

// Describe implements Provider.
func (k *KubeRay) Describe() Description {
	return Description{
		Kind: "kuberay", ID: "RayCluster " + k.cfg.Namespace + "/" + k.cfg.Name, Interval: kubeRayInterval,
	}
}

func (k *KubeRay) clusterPath() string {
	return "/apis/ray.io/v1/namespaces/" + url.PathEscape(k.cfg.Namespace) + "/rayclusters/" +
		url.PathEscape(k.cfg.Name)
}

// HeadAddress returns the address at which the containers of the head pod reach the head.
func (k *KubeRay) HeadAddress(ctx context.Context) (string, error) {
	var c rayCluster
	if err := k.api.get(ctx, k.clusterPath(), &c); err != nil {
		return "", err
	}
	return net.JoinHostPort("127.0.0.1", cmp.Or(unquote(c.Spec.HeadGroupSpec.RayStartParams["port"]), "6379")), nil
}

// List implements Provider. It also removes the pods that are gone from the lists of workers to delete.
func (k *KubeRay) List(ctx context.Context) (inventory Inventory, err error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.cluster = rayCluster{}
	if err := k.api.get(ctx, k.clusterPath(), &k.cluster); err != nil {
		return inventory, err
	}
	if k.pods, err = k.listPods(ctx); err != nil {
		return inventory, err
	}
	running := 0
	for _, w := range k.cluster.Spec.WorkerGroupSpecs {
		g, err := w.declaration(k.cluster.Spec.AutoscalerOptions, k.cfg.StartTimeout)
		if err != nil {
			inventory.Problems = append(inventory.Problems, fmt.Sprintf("group %s is not scaled: %v", w.GroupName, err))
			continue
		}
		if len(k.doomed(w)) < len(w.ScaleStrategy.WorkersToDelete) {
			if err := k.resize(ctx, w.GroupName, 0); err != nil {
				return inventory, err
			}
		}
		inventory.Groups = append(inventory.Groups, g)
		running += k.addInstances(&inventory, w)
	}
	if k.cluster.Spec.AutoscalerOptions.UpscalingMode == "Conservative" {
		inventory.StartingMax = max(conservativeStartingMin, running)
	}
	return inventory, nil
}

// addInstances adds the instances of a group, and the reason why a pod does not start. It returns how many of them are
// running.
func (k *KubeRay) addInstances(inventory *Inventory, w workerGroup) (running int) {
	if w.Suspend { // The operator deletes its pods.
		return 0
	}
	pods, obstacle := k.staying(w), ""
	for _, p := range pods {
		inventory.Instances = append(inventory.Instances, decision.Instance{Name: p.Metadata.Name, Group: w.GroupName})
		if obstacle = cmp.Or(obstacle, p.obstacle()); p.Status.Phase == "Running" {
			running++
		}
	}
	for i := len(pods); i < min(w.desired(), nodesMax); i++ {
		inventory.Instances = append(inventory.Instances, decision.Instance{
			Name: "replica " + strconv.Itoa(i+1) + " of " + w.GroupName, Group: w.GroupName,
		})
	}
	if obstacle != "" {
		inventory.Problems = append(inventory.Problems, obstacle)
	}
	return running
}

func (k *KubeRay) listPods(ctx context.Context) (map[string][]pod, error) {
	pods := make(map[string][]pod)
	query := url.Values{
		"labelSelector": {"ray.io/cluster=" + k.cfg.Name + ",ray.io/node-type=worker"},
		"limit":         {strconv.Itoa(podsPerPage)},
	}
	for range 2 * nodesMax / podsPerPage {
		var page struct {
			Metadata struct{ Continue string }
			Items    []pod
		}
		if err := k.api.get(ctx, "/api/v1/namespaces/"+url.PathEscape(k.cfg.Namespace)+"/pods?"+query.Encode(),
			&page); err != nil {
			return nil, err
		}
		for _, p := range page.Items {
			group := p.Metadata.Labels["ray.io/group"]
			pods[group] = append(pods[group], p)
		}
		if page.Metadata.Continue == "" {
			return pods, nil
		}
		query.Set("continue", page.Metadata.Continue)
	}
	return nil, fmt.Errorf("the cluster has more than %d pods", 2*nodesMax)
}

// staying returns the pods of a group that are not being deleted.
func (k *KubeRay) staying(w workerGroup) []pod {
	return slices.DeleteFunc(slices.Clone(k.pods[w.GroupName]), func(p pod) bool {
		return p.Metadata.DeletionTimestamp != "" || slices.Contains(w.ScaleStrategy.WorkersToDelete, p.Metadata.Name)
	})
}

// doomed returns the group's workers to delete that still exist. It is never nil.
func (k *KubeRay) doomed(w workerGroup) []string {
	return slices.DeleteFunc(append([]string{}, w.ScaleStrategy.WorkersToDelete...), func(name string) bool {
		return !k.exists(w.GroupName, name)
	})
}

func (k *KubeRay) exists(group, name string) bool {
	return slices.ContainsFunc(k.pods[group], func(p pod) bool { return p.Metadata.Name == name })
}

// Launch implements Provider.
func (k *KubeRay) Launch(ctx context.Context, group string, count int) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.resize(ctx, group, count)
}

// Terminate implements Provider. At the group's minimum, the operator replaces the pod.
func (k *KubeRay) Terminate(ctx context.Context, instance decision.Instance) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	if !k.exists(instance.Group, instance.Name) { // It is a placeholder.
		return k.resize(ctx, instance.Group, -1)
	}
	return k.resize(ctx, instance.Group, -1, instance.Name)
}

// resize changes the replicas of a group and names the pods to delete, in one patch. With two patches, the operator
// would replace a pod or keep one too many.
func (k *KubeRay) resize(ctx context.Context, group string, change int, remove ...string) error {
	i := slices.IndexFunc(k.cluster.Spec.WorkerGroupSpecs, func(w workerGroup) bool { return w.GroupName == group })
	if i < 0 {
		return fmt.Errorf("the RayCluster no longer has the group %s", group)
	}
	w, at := k.cluster.Spec.WorkerGroupSpecs[i], "/spec/workerGroupSpecs/"+strconv.Itoa(i)
	patch := []patchOperation{{"test", at + "/groupName", group}}
	if w.Replicas != nil {
		patch = append(patch, patchOperation{"test", at + "/replicas", *w.Replicas})
	}
	// There are more pods than replicas if a manifest was applied again, because the operator then deletes none.
	if change != 0 {
		patch = append(patch, patchOperation{
			"add", at + "/replicas", max(w.MinReplicas, max(w.desired(), len(k.staying(w)))+change),
		})
	}
	patch = append(patch, patchOperation{
		"add", at + "/scaleStrategy", map[string][]string{"workersToDelete": append(k.doomed(w), remove...)},
	})
	var changed rayCluster
	if err := k.api.patch(ctx, k.clusterPath(), patch, &changed); err != nil {
		return err
	}
	k.cluster = changed
	return nil
}
