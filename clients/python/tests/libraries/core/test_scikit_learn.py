"""scikit-learn runs on a cluster through joblib."""

import joblib
import numpy as np

from mobula.util.joblib import register_mobula


def test_a_search_gives_the_same_scores_on_a_cluster(node):
    from sklearn.datasets import make_classification
    from sklearn.ensemble import RandomForestClassifier
    from sklearn.linear_model import LogisticRegression
    from sklearn.model_selection import GridSearchCV, cross_val_score

    x, y = make_classification(n_samples=200, n_features=8, random_state=0)

    def scores():
        search = GridSearchCV(LogisticRegression(), {"alpha": [0.1, 1.0, 10.0]}, cv=3).fit(x, y)
        forest = RandomForestClassifier(n_estimators=8, random_state=0).fit(x, y)
        return [
            *search.cv_results_["mean_test_score"],
            forest.score(x, y),
            *cross_val_score(LogisticRegression(), x, y, cv=4),
        ]

    alone = scores()
    register_mobula()
    with joblib.parallel_backend("mobula", n_jobs=2):
        np.testing.assert_allclose(scores(), alone)
