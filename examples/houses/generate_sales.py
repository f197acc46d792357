"""Prints sales.csv. The sales are made up: a price is a sum of what the house has, plus noise with a deviation of 20,000."""

import random

draw = random.Random(0)
print("area_m2,bedrooms,bathrooms,age_years,km_to_centre,price")
for _ in range(800):
    area = round(draw.triangular(45, 280, 110))
    bedrooms = max(1, round(draw.gauss(area / 45, 0.8)))
    bathrooms = max(1, round(draw.gauss(bedrooms / 2, 0.6)))
    age, distance = draw.randrange(80), round(draw.uniform(0.5, 25), 1)
    price = 150_000 + 1_900 * area + 6_000 * bedrooms + 14_000 * bathrooms - 700 * age - 4_000 * distance + draw.gauss(0, 20_000)
    print(area, bedrooms, bathrooms, age, distance, int(round(price, -2)), sep=",")
