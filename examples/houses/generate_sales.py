"""Prints the synthetic data of sales.csv. Run it with `python generate_sales.py > sales.csv`.

Each price is a weighted sum of the house's features, plus noise with a standard deviation of 20,000.
"""

import random

rng = random.Random(0)
print("area_m2,bedrooms,bathrooms,age_years,km_to_centre,price")
for _ in range(800):
    area = round(rng.triangular(45, 280, 110))
    bedrooms = max(1, round(rng.gauss(area / 45, 0.8)))
    bathrooms = max(1, round(rng.gauss(bedrooms / 2, 0.6)))
    age = rng.randrange(80)
    distance = round(rng.uniform(0.5, 25), 1)
    price = (
        150_000
        + 1_900 * area
        + 6_000 * bedrooms
        + 14_000 * bathrooms
        - 700 * age
        - 4_000 * distance
        + rng.gauss(0, 20_000)
    )
    print(area, bedrooms, bathrooms, age, distance, int(round(price, -2)), sep=",")
