package raynode

import (
	"errors"
	"fmt"
	"os"
	"strconv"

	"github.com/mobula-dev/mobula/agent"
	"github.com/mobula-dev/mobula/internal/raytoken"
)

const tokenAdvice = `Set RAY_AUTH_TOKEN to the token that "ray get-auth-token" prints on the head`

// PasswordSource is the Source of a secret that was given as a password.
const PasswordSource = "--redis-password"

// Secret is a cluster's shared secret with its origin.
type Secret struct {
	agent.SharedSecret
	// Source names the variable, the file or the flag that has the secret.
	Source string
	// Created says that HeadSecret has just created the token.
	Created bool
}

// FindSecret returns Ray's token, or else the password, which may be empty. Authentication is disabled only if
// RAY_AUTH_MODE says so.
func FindSecret(password string) (Secret, error) {
	if on, _ := strconv.ParseBool(os.Getenv("RAY_ENABLE_K8S_TOKEN_AUTH")); on {
		return Secret{}, errors.New("RAY_ENABLE_K8S_TOKEN_AUTH is not supported, " +
			"because Mobula does not accept the tokens of service accounts: use a shared token")
	}
	if disabled, err := raytoken.Disabled(); disabled || err != nil {
		return Secret{Disabled: disabled}, err
	}
	token, err := raytoken.Find()
	missing := errors.Is(err, raytoken.ErrNotFound)
	switch {
	case missing && password != "":
		token = raytoken.Token{Value: password, Source: PasswordSource}
	case missing && underKubeRay():
		return Secret{}, fmt.Errorf(
			`%w. Put "authOptions: {mode: token}" into the RayCluster, so that KubeRay gives all pods a token`, err,
		)
	case missing:
		return Secret{}, fmt.Errorf("%w. %s", err, tokenAdvice)
	case err != nil:
		return Secret{}, err
	}
	if len(token.Value) < raytoken.MinLength {
		return Secret{}, fmt.Errorf(
			`the token in %s has fewer than %d characters, so it could be guessed: "openssl rand -hex 32" prints a good one`,
			token.Source,
			raytoken.MinLength,
		)
	}
	return Secret{Value: token.Value, Source: token.Source}, nil
}

// HeadSecret is like FindSecret, but creates a token if there is no secret. Under KubeRay it does not, because no other
// pod could read it.
func HeadSecret(password string) (Secret, error) {
	secret, err := FindSecret(password)
	if !errors.Is(err, raytoken.ErrNotFound) || underKubeRay() {
		return secret, err
	}
	_, created, err := raytoken.FindOrCreate()
	if err != nil {
		return Secret{}, err
	}
	secret, err = FindSecret(password)
	secret.Created = created
	return secret, err
}

func underKubeRay() bool { return os.Getenv("KUBERAY_GEN_RAY_START_CMD") != "" }
