package durability

import mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"

// WhyNotReplace says why the option replace cannot be honoured. It returns "" if it can, or if it is not set.
func WhyNotReplace(o *mobulav1.Options) string {
	switch {
	case !o.GetReplace():
		return ""
	case o.GetName() == "" || o.GetLifetime() != mobulav1.Lifetime_LIFETIME_DETACHED || o.GetMaxRestarts() == 0:
		return "replace needs a name, lifetime=detached and max_restarts"
	case o.GetGetIfExists():
		return "replace changes an existing actor, and get_if_exists leaves it as it is: remove one"
	default:
		return ""
	}
}

// WhyNotDurable says why the option durable cannot be honoured. It returns "" if it can, or if it is not set.
func WhyNotDurable(o *mobulav1.Options, concurrent, recorded bool) string {
	switch {
	case !o.GetDurable():
		return ""
	case o.GetMaxRestarts() != -1:
		return "durable needs max_restarts=-1, because the actor's state would end with its last restart"
	case concurrent:
		return "durable needs max_concurrency=1 and no concurrency groups, " +
			"because a checkpoint must not contain a part of a call"
	case !recorded:
		return "durable needs a job whose actors are recorded"
	default:
		return ""
	}
}
